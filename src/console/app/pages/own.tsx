// Nodes of the user who has signed in, and what they can reach.

import { LogOut, MonitorSmartphone, Pencil, Plus, Trash2 } from 'lucide-preact';
import { OwnQuestion } from '../access/own_question';
import { path } from '../api';
import { DialogButton, type Values, dialogItem, openDialog } from '../form';
import { change, read } from '../live';
import { OwnGuides } from '../machines/add';
import { Menu } from '../menu';
import type { Destination, ListOwnNodesResponse, ListReachableResponse, OwnDeletedNode, OwnNode } from '../openapi';
import { OwnReviews } from '../reviews/list';
import { parameter, setParameters } from '../route';
import { Table } from '../table';
import { grouped, hasPassed } from '../text';
import { Button, Copyable, Empty, Loaded, Notice, Page, Search, Section, Status, Time } from '../ui';

const NODE_COLUMNS = {
  Node: (node: OwnNode) => [<strong>{node.name}</strong>, <small>{node.os}</small>],
  'DNS name': (node: OwnNode) => <Copyable text={node.dnsName} />,
  Address: (node: OwnNode) => node.addresses[0] && <Copyable text={node.addresses[0]} />,
  'Last seen': (node: OwnNode) =>
    node.online && !hasPassed(node.expiry ?? null) ? (
      <Status tone="good">Connected</Status>
    ) : (
      <Time at={node.lastSeen} />
    ),
  'Key expiry': (node: OwnNode) => (node.expiry ? <Time at={node.expiry} /> : 'Never'),
};

const DELETED_COLUMNS = {
  Node: (node: OwnDeletedNode) => <strong>{node.name}</strong>,
  Deleted: (node: OwnDeletedNode) => <Time at={node.deletedAt} />,
};

const DESTINATION_COLUMNS = {
  Name: (destination: Destination) => <strong>{destination.name}</strong>,
  'DNS name': (destination: Destination) => <Copyable text={destination.dnsName} />,
  State: ({ online, ports }: Destination) =>
    online == null ? (
      `Service ${ports.join(', ')}`
    ) : (
      <Status tone={online ? 'good' : 'plain'}>{online ? 'Connected' : 'Offline'}</Status>
    ),
};

export function OwnNodes() {
  const own = read<ListOwnNodesResponse>('/v1/me/node');
  const add = (
    <Button
      kind="primary"
      icon={Plus}
      onClick={() => openDialog({ title: 'Add node', isWide: true, content: <OwnGuides /> })}
    >
      Add node
    </Button>
  );
  const empty = (
    <Empty icon={MonitorSmartphone} title="You have no nodes yet">
      Your computers and phones appear here after you log in to Tailscale on them.
    </Empty>
  );
  const problems = ({ name, problems }: OwnNode) =>
    problems.map((text) => (
      <Notice tone="warn">
        <strong>{name}:</strong> {text}
      </Notice>
    ));
  const show = ({ nodes, logsConnections, logsInternetDestinations }: ListOwnNodesResponse) => (
    <>
      {logsConnections && (
        <Notice tone="plain">
          <strong>Connections are logged.</strong> Servers and routers report when your devices connect to them, to
          which address and port, and how much data they transfer, but not the content.{' '}
          {logsInternetDestinations
            ? 'Exit nodes also report the addresses that you visit on the internet.'
            : 'Exit nodes do not report where you connect on the internet.'}
        </Notice>
      )}
      {nodes.map(problems)}
      <Table rows={nodes} columns={NODE_COLUMNS} id={(node) => node.id} actions={actions} empty={empty} />
    </>
  );
  return (
    <Page title="My nodes" summary="The computers and phones where you are logged in." actions={add}>
      <Loaded from={own} show={show} />
      <OwnReviews />
      {own.data?.deleted && <DeletedNodes nodes={own.data.deleted} />}
      <Reachable />
      {own.data && own.data.nodes.length > 0 && <OwnQuestion nodes={own.data.nodes} />}
    </Page>
  );
}

function actions({ id, name }: OwnNode) {
  const rename = () => ({
    title: `Rename ${name}`,
    isEdit: true,
    fields: [{ name: 'newName', label: 'Name', value: name, hint: 'Letters, digits and hyphens.' }],
    action: ({ newName }: Values) => change(path`POST /v1/me/node/${id}/rename/${newName}`),
  });
  const expire = () => ({
    title: `Expire the key of ${name}`,
    content: (
      <p>The node disconnects immediately. It keeps its name and address, and reconnects when you log in again.</p>
    ),
    action: () => change(path`POST /v1/me/node/${id}/expire`),
  });
  const items = [
    dialogItem('Rename', rename, { icon: Pencil }),
    dialogItem('Expire key', expire, { icon: LogOut }),
    dialogItem('Remove', () => remove(id, name), { icon: Trash2, isDestructive: true }),
  ];
  return <Menu label={`Actions for ${name}`} items={items} />;
}

const remove = (id: string, name: string) => ({
  title: `Remove ${name}`,
  content: (
    <p>
      This device will be disconnected and cannot be restored. If it was lost or stolen, also revoke its session at your
      identity provider so that it cannot log in again.
    </p>
  ),
  action: () => change(path`DELETE /v1/me/node/${id}`),
});

function DeletedNodes({ nodes }: { nodes: OwnDeletedNode[] }) {
  const button = ({ id, name }: OwnDeletedNode) => (
    <DialogButton kind="destructive" about={name} dialog={() => remove(id, name)}>
      Remove
    </DialogButton>
  );
  return (
    <Section
      title="Recently deleted"
      summary="An administrator can restore these nodes. Remove any that you have lost."
    >
      <Table rows={nodes} columns={DELETED_COLUMNS} id={(node) => node.id} actions={button} empty="" />
    </Section>
  );
}

function Reachable() {
  const name = parameter('q').trim();
  const all = read<ListReachableResponse>('/v1/me/reachable');
  // The server filters only a list that it has cut.
  const found = name && all.data?.more ? read<ListReachableResponse>(path`/v1/me/reachable?name=${name}`) : all;
  const show = ({ destinations, more }: ListReachableResponse) => (
    <>
      <Table
        rows={destinations.filter((destination) => destination.name.includes(name.toLowerCase()))}
        columns={DESTINATION_COLUMNS}
        id={(group) => group.name}
        empty={name ? 'Nothing that you can reach matches the search.' : 'Your nodes cannot reach any other nodes.'}
      />
      {more > 0 && <p class="quiet">Search to find {grouped(more)} more.</p>}
    </>
  );
  const summary = (
    <>
      Nodes and services that you are allowed to connect to. For anything else, <a href="#/access">request access</a>.
    </>
  );
  return (
    <Section title="What you can reach" summary={summary}>
      <div class="toolbar">
        <Search label="Search by name" value={parameter('q')} onChange={(q) => setParameters({ q })} />
      </div>
      <Loaded from={found} show={show} />
    </Section>
  );
}
