// Sections of a machine's page that list what is known about it.

import { path } from '../api';
import { DialogButton } from '../form';
import { creatorsOf } from '../keys/lineage';
import { can, read } from '../live';
import type { GetNodeConnectionResponse } from '../openapi';
import { link } from '../route';
import { Table, sorted } from '../table';
import type { Device, Machine } from '../types';
import { Badge, Copyable, Facts, Section, Time } from '../ui';
import { editRoutes } from './actions';
import { isExitRoute } from './filter';
import { MachineLink, Owner, System } from './labels';
import { readFound } from './list';
import { type Offer, ROLE_TONES, offersOf, primaryOf, routeName } from './routes';
import { SerialNumbers } from './serial_numbers';

type Props = { machine: Machine };

export const METHODS: Record<string, string> = {
  REGISTER_METHOD_OIDC: 'Single sign-on',
  REGISTER_METHOD_CLI: 'An administrator',
  REGISTER_METHOD_AUTH_KEY: 'Pre-auth key',
};

const lines = (texts: string[]) =>
  texts.length > 0 &&
  texts.map((text) => (
    <div>
      <Copyable text={text} />
    </div>
  ));

export function General({ machine }: Props) {
  const { device } = machine;
  const connection =
    device && read<GetNodeConnectionResponse>(path`/v1/node/${machine.id}/connection`).data?.connection;
  const facts = {
    Owner: <Owner machine={machine} />,
    Addresses: lines(machine.ipAddresses),
    'DNS name': device && <Copyable text={device.name} />,
    'Host name': machine.name,
    'Serial number': device?.postureIdentity && <SerialNumbers machine={machine} />,
    Replica: !connection ? (
      device && 'None'
    ) : (
      <>
        {connection.replica}, connected <Time at={connection.since} />
      </>
    ),
    System: device?.os && <System machine={machine} />,
    Distribution: device?.distro?.name && `${device.distro.name} ${device.distro.version}`,
    SSH: device && (device.sshEnabled ? <Copyable text={`tailscale ssh ${machine.givenName}`} /> : 'Off'),
    Recordings: can('logs:configuration:read') && (
      <>
        <a href={link('sessions', { server: `id:${machine.id}` })}>Sessions on this node</a>,{' '}
        <a href={link('sessions', { from: `id:${machine.id}` })}>sessions from it</a>
      </>
    ),
  };
  return (
    <Section title="Details">
      <Facts facts={facts} />
    </Section>
  );
}

export function Identity({ machine }: Props) {
  const { preAuthKey, device } = machine;
  const key = (text?: string) =>
    text && (
      <span class="shortened">
        <Copyable text={text} />
      </span>
    );
  const authKey = preAuthKey && <code>{preAuthKey.key}</code>;
  const facts = {
    ID: <Copyable text={machine.id} />,
    Registered: <Time at={machine.createdAt} />,
    'Registered with': authKey ? (
      can('auth_keys:read') ? (
        <a href={link('keys', { q: preAuthKey.key, all: 'true' })}>{authKey}</a>
      ) : (
        authKey
      )
    ) : (
      METHODS[machine.registerMethod]
    ),
    'Created by': creatorsOf(`node:${machine.id}`),
    'Key expiry': machine.expiry ? <Time at={machine.expiry} /> : 'Never',
    'Node key': key(machine.nodeKey),
    'Machine key': key(machine.machineKey),
    'Tailnet Lock key': key(device?.tailnetLockKey),
  };
  return (
    <Section title="Registration and keys">
      <Facts facts={facts} />
    </Section>
  );
}

export function Connectivity({ device }: { device: Device }) {
  const { derp, endpoints, clientSupports: supports, mappingVariesByDestIP } = device.clientConnectivity;
  const mappings = [supports.upnp && 'UPnP', supports.pmp && 'NAT-PMP', supports.pcp && 'PCP'].filter(Boolean);
  const facts = {
    'Home relay': derp,
    'Latency to relays': <Latencies device={device} />,
    Endpoints: endpoints.map((endpoint) => (
      <div>
        <code>{endpoint}</code>
      </div>
    )),
    UDP: supports.udp ? 'Works' : 'Blocked: all traffic uses a relay',
    IPv6: supports.ipv6 ? 'Works' : 'Not available',
    NAT: mappingVariesByDestIP ? 'Hard: direct connections may fail' : 'Easy or none',
    'Port mapping': mappings.join(', ') || 'None',
  };
  return (
    <Section title="Connectivity">
      {supports.udp === null ? (
        <p class="empty">The client has not reported any network details.</p>
      ) : (
        <Facts facts={facts} />
      )}
    </Section>
  );
}

function Latencies({ device }: { device: Device }) {
  // Clients report the value, and JSON turns one that is too large into null.
  const measured = Object.entries(device.clientConnectivity.latency).filter(([, relay]) => relay.latencyMs !== null);
  const relays = sorted(measured, ([, relay]) => relay.latencyMs);
  const slowest = relays.at(-1)?.[1].latencyMs;
  return (
    <span class="latencies">
      {relays.map(([name, { latencyMs }]) => (
        <>
          <span>{name}</span>
          <span class="latency-bar" style={{ width: `${(100 * latencyMs) / (slowest || 1)}%` }} />
          <span>{latencyMs.toFixed(1)} ms</span>
        </>
      ))}
    </span>
  );
}

/** A query can have 64 values. */
const ROUTES_IN_QUERY_MAX = 60;

export function OwnRoutes({ machine }: Props) {
  const offers = offersOf(machine);
  if (offers.length === 0) return null;
  const q = offers.length > ROUTES_IN_QUERY_MAX ? 'has:subnet' : `route:${offers.map((offer) => offer.route)}`;
  const routers = readFound({ q: `${q} is:connected` }).data;
  const columns = {
    Route: ({ route }: Offer) => routeName(route),
    State: ({ role }: Offer) => <Badge tone={ROLE_TONES[role]}>{role}</Badge>,
    'Primary router': ({ route }: Offer) => {
      const primary = primaryOf(route, [machine, ...(routers ?? [])]);
      if (!primary && !routers) return null;
      return !isExitRoute(route) && (primary ? <MachineLink machine={primary} /> : <span class="quiet">None</span>);
    },
  };
  const edit = can('devices:routes') && <DialogButton dialog={() => editRoutes(machine)}>Edit routes</DialogButton>;
  return (
    <Section title="Routes" actions={edit}>
      <Table rows={offers} columns={columns} id={(offer) => offer.route} empty="" />
    </Section>
  );
}
