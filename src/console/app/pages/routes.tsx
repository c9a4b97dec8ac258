// Subnets with their routers, exit nodes, and routes that wait for approval.

import { Globe, Route } from 'lucide-preact';
import { useMemo } from 'preact/hooks';
import { DialogButton, dialogItem } from '../form';
import { can, read } from '../live';
import { setApproval } from '../machines/actions';
import { isExitRoute } from '../machines/filter';
import { LastSeen, MachineLink, Owner } from '../machines/labels';
import { readFound } from '../machines/list';
import { type Offer, ROLE_TONES, offersOf, routeName } from '../machines/routes';
import { Menu } from '../menu';
import { Table } from '../table';
import type { Machine } from '../types';
import { Badge, Empty, Loaded, Page, Section, Status } from '../ui';

/** Route with its approved routers. */
type Subnet = [string, Offer[]];

/** Returns the number of nodes that offer a route which the session can approve. */
export const routerCount = () =>
  (can('devices:routes') && read<{ nodes: Machine[] }>('/v1/node?unapprovedRoutes=true').data?.nodes.length) || 0;

export const Routes = () => (
  <Page title="Routes" summary="Networks that nodes reach through subnet routers and exit nodes.">
    <Loaded from={readFound({ q: 'has:routes' })} show={(machines) => <Lists machines={machines} />} />
  </Page>
);

function Lists({ machines }: { machines: Machine[] }) {
  const offers = useMemo(() => machines.flatMap(offersOf), [machines]);
  const waiting = offers.filter((offer) => offer.role === 'Needs approval');
  const approved = offers.filter((offer) => offer.role !== 'Needs approval');
  return (
    <>
      {waiting.length > 0 && <Waiting offers={waiting} />}
      <Subnets offers={approved.filter((offer) => !isExitRoute(offer.route))} />
      <ExitNodes offers={approved.filter((offer) => isExitRoute(offer.route))} />
    </>
  );
}

const MACHINE_COLUMNS = {
  Node: {
    cell: (offer: Offer) => <MachineLink machine={offer.machine} />,
    key: (offer: Offer) => offer.machine.givenName,
  },
  Owner: (offer: Offer) => <Owner machine={offer.machine} />,
  'Last seen': (offer: Offer) => <LastSeen machine={offer.machine} />,
};

const idOf = ({ machine, route }: Offer) => `${machine.id} ${route}`;
const describe = ({ machine, route }: Offer) =>
  isExitRoute(route) ? `${machine.givenName} as an exit node` : `${route} on ${machine.givenName}`;

function Waiting({ offers }: { offers: Offer[] }) {
  const columns = {
    Route: { cell: (offer: Offer) => <strong>{routeName(offer.route)}</strong>, key: (offer: Offer) => offer.route },
    ...MACHINE_COLUMNS,
  };
  const approve = (offer: Offer) => {
    const traffic = isExitRoute(offer.route) ? 'their internet traffic' : `their traffic for ${offer.route}`;
    const dialog = () => ({
      title: `Approve ${describe(offer)}`,
      content: (
        <p>
          Nodes can then send {traffic} through {offer.machine.givenName}, if the policy allows it.
        </p>
      ),
      action: () => setApproval(offer.machine, offer.route, true),
    });
    return (
      <DialogButton about={describe(offer)} dialog={dialog}>
        Approve
      </DialogButton>
    );
  };
  return (
    <Section title="Waiting for approval" summary="An advertised route carries no traffic until it is approved.">
      <Table rows={offers} columns={columns} id={idOf} empty="" actions={can('devices:routes') ? approve : undefined} />
    </Section>
  );
}

function Subnets({ offers }: { offers: Offer[] }) {
  const routers =
    (...roles: Offer['role'][]) =>
    ([, all]: Subnet) =>
      all
        .filter((offer) => roles.includes(offer.role))
        .map((offer, index) => [index > 0 && ', ', <MachineLink machine={offer.machine} />]);
  const columns = {
    Subnet: { cell: ([route]: Subnet) => <strong>{route}</strong>, key: ([route]: Subnet) => route },
    State: ([, all]: Subnet) => <SubnetState offers={all} />,
    Primary: routers('Primary'),
    Standby: routers('Standby'),
    Unavailable: routers('Unavailable', 'Not advertised'),
  };
  const empty = (
    <Empty icon={Route} title="No approved subnets">
      A subnet router connects devices that do not run Tailscale. To set one up, select Add node on the Nodes page.
    </Empty>
  );
  const actions = ([route, all]: Subnet) => <Menu label={`Actions for ${route}`} items={all.map(withdrawItem)} />;
  const rows = [...Map.groupBy(offers, (offer) => offer.route)];
  return (
    <Section title="Subnets" summary="The primary router carries the traffic. If it fails, a standby takes over.">
      <Table
        rows={rows}
        columns={columns}
        id={([route]) => route}
        order={{ column: 'Subnet' }}
        empty={empty}
        actions={actions}
      />
    </Section>
  );
}

function SubnetState({ offers }: { offers: Offer[] }) {
  const has = (role: Offer['role']) => offers.some((offer) => offer.role === role);
  if (!has('Primary')) return <Status tone="bad">No router available</Status>;
  return <Status tone="good">{has('Standby') ? 'Served, with standby' : 'Served, no standby'}</Status>;
}

function ExitNodes({ offers }: { offers: Offer[] }) {
  const columns = { ...MACHINE_COLUMNS, State: ({ role }: Offer) => <Badge tone={ROLE_TONES[role]}>{role}</Badge> };
  const empty = (
    <Empty icon={Globe} title="No approved exit nodes">
      To offer one, run <code>tailscale set --advertise-exit-node</code> on a node.
    </Empty>
  );
  const actions = (offer: Offer) => (
    <Menu label={`Actions for ${offer.machine.givenName}`} items={[withdrawItem(offer)]} />
  );
  return (
    <Section title="Exit nodes" summary="A node can send all its internet traffic through one of these.">
      <Table rows={offers} columns={columns} id={idOf} empty={empty} actions={actions} />
    </Section>
  );
}

function withdrawItem(offer: Offer) {
  const dialog = () => ({
    title: `Withdraw approval for ${describe(offer)}`,
    submit: 'Withdraw',
    content: <p>{offer.machine.givenName} will no longer carry this traffic.</p>,
    action: () => setApproval(offer.machine, offer.route, false),
  });
  return (
    can('devices:routes') && dialogItem(`Withdraw from ${offer.machine.givenName}`, dialog, { isDestructive: true })
  );
}
