// The network: who can reach whom, the relays, and the subnet routers.

import { Diagram } from '../diagram';
import { Fragment, h, useMemo } from '../dom';
import { can, read } from '../live';
import { isExitRoute } from '../machines/filter';
import { readMachines } from '../machines/list';
import { entriesOf, hasPort } from '../policy/access';
import { Graph } from '../policy/graph';
import { AccessTable } from '../policy/review';
import { link, parameter, setParameters } from '../route';
import { count } from '../text';
import type { AccessList, Machine } from '../types';
import { Badge, Loaded, Notice, Search, Section, Table } from '../ui';

export function Network() {
  const machines = readMachines();
  const access = (list: AccessList) => <Access list={list} machines={machines.data} />;
  return (
    <>
      {can('policy_file:read') && (
        <Section title="Who can reach whom">
          <Loaded from={read<AccessList>('/v1/policy/access')} show={access} />
        </Section>
      )}
      {can('devices:core:read') && (
        <Loaded from={machines} show={(all) => [<Routers machines={all} />, <Relays machines={all} />]} />
      )}
    </>
  );
}

function Access({ list, machines }: { list: AccessList; machines?: Machine[] }) {
  const [name, port] = [parameter('of'), parameter('port')];
  const isPort = /^\d*$/.test(port) && Number(port) <= 65_535;
  const selected = useMemo(() => {
    const entries = entriesOf(list, name.trim(), machines ?? []);
    return { ...list, entries: port ? entries.filter((entry) => hasPort(entry, Number(port))) : entries };
  }, [list, machines, name, port]);
  const empty = name || port ? 'No rule gives such access.' : 'No machine can reach another one.';
  return (
    <>
      <div class="filters">
        <Search
          label="Machine, user or tag"
          hint="db, alice, tag:web"
          value={name}
          onChange={(of) => setParameters({ of })}
        />
        <Search label="Port" hint="5432" value={port} onChange={(port) => setParameters({ port })} />
      </div>
      {!isPort && <Notice tone="bad">A port is a number from 0 to 65535.</Notice>}
      {isPort && selected.entries.length > 0 && <Graph list={selected} />}
      {isPort && <AccessTable list={selected} empty={empty} />}
    </>
  );
}

function Routers({ machines }: { machines: Machine[] }) {
  const routes = useMemo(() => {
    const routers = new Map<string, Machine[]>();
    for (const machine of machines) {
      for (const route of machine.availableRoutes.filter((route) => route !== '::/0')) {
        routers.set(route, [...(routers.get(route) ?? []), machine]);
      }
    }
    return [...routers].sort();
  }, [machines]);
  const router = (route: string, machine: Machine) => (
    <div>
      <a href={`#/machines/${machine.id}`}>{machine.givenName}</a>{' '}
      <Badge tone={ROLE_TONES[roleOf(route, machine)]}>{roleOf(route, machine)}</Badge>
      {!machine.online && <Badge tone="bad">Offline</Badge>}
    </div>
  );
  const columns = {
    Route: ([route]: [string, Machine[]]) => nameOf(route),
    Routers: ([route, routers]: [string, Machine[]]) => routers.map((machine) => router(route, machine)),
  };
  // The picture leaves out the last arrows if there are many.
  const arrows = routes.flatMap(([route, routers]) => arrowsTo(route, routers)).sort((a, b) => a.rank - b.rank);
  return (
    <Section title="Subnet routers">
      {arrows.length > 0 && <Diagram label="Routers and their routes" arrows={arrows} hint="The table has all." />}
      <Table rows={routes} columns={columns} id={([route]) => route} empty="No machine advertises a route." />
    </Section>
  );
}

const ROLE_TONES = { Primary: 'good', Standby: 'plain', 'Exit node': 'plain', 'Not approved': 'warn' } as const;

function roleOf(route: string, machine: Machine): keyof typeof ROLE_TONES {
  if (!machine.approvedRoutes.includes(route)) return 'Not approved';
  if (isExitRoute(route)) return 'Exit node';
  return machine.subnetRoutes.includes(route) ? 'Primary' : 'Standby';
}

const nameOf = (route: string) => (isExitRoute(route) ? 'Internet' : route);

/** Returns an arrow for each approved router. Those that carry no traffic are dashed. */
function arrowsTo(route: string, routers: Machine[]) {
  const approved = routers.filter((it) => it.approvedRoutes.includes(route));
  const primary = approved.find((it) => roleOf(route, it) === 'Primary');
  const served = primary ? `primary: ${primary.givenName}` : 'no primary';
  const note = isExitRoute(route) ? count(approved.length, 'exit node') : served;
  return approved.map((it) => ({
    from: { title: it.givenName, note: it.online ? 'connected' : 'offline', href: `#/machines/${it.id}` },
    to: { title: nameOf(route), note, href: link('machines', { q: route }) },
    isDashed: !it.online || roleOf(route, it) === 'Standby',
    rank: ['Primary', 'Standby', 'Exit node'].indexOf(roleOf(route, it)),
  }));
}

interface Relay {
  name: string;
  homes: number;
  /** Milliseconds, as connected machines have measured them; sorted. */
  latencies: number[];
}

function Relays({ machines }: { machines: Machine[] }) {
  const relays = useMemo(() => measuredRelays(machines), [machines]);
  const quantile = ({ latencies }: Relay, part: number) => latencies[Math.floor(part * (latencies.length - 1))];
  const slowest = Math.max(...relays.map((relay) => quantile(relay, 0.95)));
  const latency = (ms: number) => (
    <span class="measured">
      <span class="bar" style={{ width: `${(5 * ms) / slowest}rem` }} /> {ms.toFixed(1)} ms
    </span>
  );
  const columns = {
    Relay: (relay: Relay) => relay.name,
    'Home of': (relay: Relay) => <span class="measured">{relay.homes}</span>,
    Latency: (relay: Relay) => latency(quantile(relay, 0.5)),
    'Slowest 5 %': (relay: Relay) => latency(quantile(relay, 0.95)),
  };
  return (
    <Section title="Relays">
      <Table rows={relays} columns={columns} id={(it) => it.name} empty="No connected machine has measured a relay." />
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
