// Relays, with the latencies that the connected machines have measured.

import { useMemo } from 'preact/hooks';
import { can } from '../live';
import { readPage } from '../machines/list';
import { Table } from '../table';
import { count } from '../text';
import type { Machine } from '../types';
import { Section } from '../ui';

const SAMPLE_MAX = 100;

interface Relay {
  name: string;
  /** In milliseconds, ascending. */
  latencies: number[];
}

export function Relays() {
  const search = { q: 'is:connected', sort: 'id', descending: true, limit: SAMPLE_MAX, facets: true };
  const page = can('devices:core:read') ? readPage(search).data : undefined;
  const relays = useMemo(() => measuredRelays(page?.machines ?? []), [page]);
  const summary = page?.next && `Latencies are from the ${SAMPLE_MAX} newest connected nodes.`;
  const latency = ({ latencies }: Relay, part: number) =>
    `${latencies[Math.floor(part * (latencies.length - 1))].toFixed(1)} ms`;
  const columns = {
    Relay: (relay: Relay) => relay.name,
    'Home relay for': (relay: Relay) => count(page?.facets?.relays[relay.name] ?? 0, 'node'),
    Latency: (relay: Relay) => latency(relay, 0.5),
    '95th percentile': (relay: Relay) => latency(relay, 0.95),
  };
  return (
    <Section title="Relays" summary={summary}>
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
  for (const { device } of machines) {
    for (const [name, { latencyMs }] of Object.entries(device?.clientConnectivity.latency ?? {})) {
      const relay = relays.get(name) ?? { name, latencies: [] };
      relays.set(name, relay);
      // Clients report the value, and JSON turns one that is too large into null.
      relay.latencies.push(latencyMs ?? Infinity);
    }
  }
  relays.forEach((relay) => relay.latencies.sort((a, b) => a - b));
  return [...relays.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}
