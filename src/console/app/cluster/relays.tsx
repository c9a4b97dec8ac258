// Relays, with the latencies that the connected machines have measured.

import { useMemo } from 'preact/hooks';
import { readMachines } from '../machines/list';
import { Table } from '../table';
import { count } from '../text';
import type { Machine } from '../types';
import { Section } from '../ui';

interface Relay {
  name: string;
  homes: number;
  /** In milliseconds, ascending. */
  latencies: number[];
}

export function Relays() {
  const machines = readMachines().data;
  const relays = useMemo(() => measuredRelays(machines ?? []), [machines]);
  const latency = ({ latencies }: Relay, part: number) =>
    `${latencies[Math.floor(part * (latencies.length - 1))].toFixed(1)} ms`;
  const columns = {
    Relay: (relay: Relay) => relay.name,
    'Home relay for': (relay: Relay) => count(relay.homes, 'node'),
    Latency: (relay: Relay) => latency(relay, 0.5),
    '95th percentile': (relay: Relay) => latency(relay, 0.95),
  };
  return (
    <Section title="Relays">
      <Table
        rows={relays}
        columns={columns}
        id={(relay) => relay.name}
        empty="No connected nodes have reported relay latency."
      />
    </Section>
  );
}

function measuredRelays(machines: Machine[]) {
  const relays = new Map<string, Relay>();
  for (const { device } of machines.filter((machine) => machine.online)) {
    for (const [name, { latencyMs }] of Object.entries(device?.clientConnectivity.latency ?? {})) {
      const relay = relays.get(name) ?? { name, homes: 0, latencies: [] };
      relays.set(name, relay);
      relay.homes += Number(device?.clientConnectivity.derp === name);
      // Clients report the value, and JSON turns one that is too large into null.
      relay.latencies.push(latencyMs ?? Infinity);
    }
  }
  relays.forEach((relay) => relay.latencies.sort((a, b) => a - b));
  return [...relays.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}
