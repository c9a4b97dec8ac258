// The tailnets of the cluster.

import { Gauge, Pause, Play, Plus, Trash2 } from 'lucide-preact';
import { ApiError, path } from '../api';
import { editedQuotas, quotaFields, withQuotaLabels } from '../cluster/quotas';
import { DialogButton, type Values, dialogItem } from '../form';
import { can, change, read } from '../live';
import { Menu } from '../menu';
import type { ListReservedTailnetNamesResponse, ReservedTailnetName, Tailnet } from '../openapi';
import { parameter, setParameters } from '../route';
import { FIRST, consoleOf, readTailnets } from '../switcher';
import { Table } from '../table';
import { grouped, size, titleOf } from '../text';
import { Loaded, Message, Page, Search, Status, Time } from '../ui';

export function Tailnets() {
  const create = can('tailnets') && (
    <DialogButton kind="primary" icon={Plus} dialog={createTailnet}>
      Create tailnet
    </DialogButton>
  );
  return (
    <Page title="Tailnets" summary="Each tailnet has its own users, nodes, keys and policy." actions={create}>
      <Loaded from={readTailnets()} show={({ tailnets }) => <Found tailnets={tailnets} />} />
      <ReservedNames />
    </Page>
  );
}

function ReservedNames() {
  const names = read<ListReservedTailnetNamesResponse>('/../../../api/v1/reserved-tailnet-name').data?.names;
  if (!names?.length) return null;
  const columns = {
    Name: (row: ReservedTailnetName) => row.name,
    Reserved: (row: ReservedTailnetName) => <Time at={row.reservedAt} />,
  };
  return (
    <section>
      <h2>Reserved names of deleted tailnets</h2>
      <Table
        rows={names}
        columns={columns}
        id={(row) => row.name}
        actions={(row) => can('tailnets') && <DialogButton dialog={() => release(row.name)}>Release</DialogButton>}
        empty="No reserved names."
      />
    </section>
  );
}

const usage = (name: string, format: (amount: number) => string = grouped) => ({
  key: (tailnet: Tailnet) => tailnet.usage[name],
  cell: (tailnet: Tailnet) => (
    <>
      {format(tailnet.usage[name] ?? 0)}{' '}
      {name in tailnet.quotas && <span class="quiet">of {format(tailnet.quotas[name])}</span>}
    </>
  ),
});

const State = ({ tailnet: { state, warnings, removedAt } }: { tailnet: Tailnet }) => (
  <>
    <Status tone={state !== 'active' ? 'bad' : warnings.length > 0 ? 'warn' : 'good'}>{titleOf(state)}</Status>
    {removedAt && (
      <small>
        Removed permanently <Time at={removedAt} />
      </small>
    )}
    {warnings.map((text) => (
      <small>
        <Message text={withQuotaLabels(text)} />
      </small>
    ))}
  </>
);

function Found({ tailnets }: { tailnets: Tailnet[] }) {
  const query = parameter('q');
  const rows = tailnets.filter((tailnet) =>
    [tailnet.name, tailnet.displayName, tailnet.baseDomain].join(' ').toLowerCase().includes(query.toLowerCase()),
  );
  const columns = {
    Tailnet: {
      key: (tailnet: Tailnet) => tailnet.name,
      cell: (tailnet: Tailnet) => (
        <>
          <a href={consoleOf(tailnet.name)}>{tailnet.name}</a> <span class="quiet">{tailnet.displayName}</span>
        </>
      ),
    },
    'Base domain': (tailnet: Tailnet) => tailnet.baseDomain,
    State: (tailnet: Tailnet) => <State tailnet={tailnet} />,
    Online: {
      key: (tailnet: Tailnet) => tailnet.onlineNodes,
      cell: (tailnet: Tailnet) => grouped(tailnet.onlineNodes),
    },
    Nodes: usage('nodes'),
    Users: usage('users'),
    Keys: usage('keys'),
    Stored: usage('stored_bytes', size),
  };
  return (
    <>
      <div class="toolbar">
        <Search label="Search" hint="Search by name or domain" value={query} onChange={(q) => setParameters({ q })} />
      </div>
      <Table
        rows={rows}
        columns={columns}
        id={(tailnet) => tailnet.id}
        order={{ column: 'Tailnet' }}
        actions={(tailnet) => <Menu label={`Actions for ${tailnet.name}`} items={actions(tailnet)} />}
        empty="No tailnets match the search."
      />
    </>
  );
}

function actions(tailnet: Tailnet) {
  if (tailnet.name === FIRST || !can('tailnets')) return [];
  return [
    tailnet.state !== 'deleted' && dialogItem('Edit quotas', () => editQuotas(tailnet), { icon: Gauge }),
    tailnet.state === 'active'
      ? dialogItem('Suspend', () => suspend(tailnet), { icon: Pause, isDestructive: true })
      : dialogItem('Restore', () => restore(tailnet), { icon: Play }),
    tailnet.state !== 'deleted' && dialogItem('Delete', () => remove(tailnet), { icon: Trash2, isDestructive: true }),
  ];
}

const update = ({ id }: Tailnet, body: unknown) => change(path`PATCH /v1/tailnet/${id}`, body);

const createTailnet = () => ({
  title: 'Create a tailnet',
  fields: [
    { name: 'name', label: 'Name', hint: 'Part of its URL, such as staging.' },
    { name: 'displayName', label: 'Display name', isOptional: true },
    {
      name: 'baseDomain',
      label: 'Base domain',
      hint: 'Defaults to NAME.ts.internal. You cannot change it later.',
      isOptional: true,
    },
  ],
  action: (values: Values) => change('POST /v1/tailnet', values),
});

const editQuotas = (tailnet: Tailnet) => ({
  title: `Quotas for ${tailnet.name}`,
  submit: 'Save',
  isEdit: true,
  fields: quotaFields(tailnet.quotas),
  action: (values: Values, edited: Set<string>) => update(tailnet, { quotas: editedQuotas(values, edited) }),
});

const suspend = (tailnet: Tailnet) => ({
  title: `Suspend ${tailnet.name}`,
  content: <p>All its nodes and credentials lose their access until you restore it.</p>,
  submit: 'Suspend',
  isDestructive: true,
  action: () => update(tailnet, { suspended: true }),
});

const restore = (tailnet: Tailnet) => ({
  title: `Restore ${tailnet.name}`,
  content: <p>Its nodes and credentials get their access back.</p>,
  submit: 'Restore',
  action: () => update(tailnet, { suspended: false, undelete: true }),
});

const remove = (tailnet: Tailnet) => ({
  title: `Delete ${tailnet.name}`,
  content: <p>All its nodes and credentials lose their access. You can restore it for seven days.</p>,
  fields: [{ name: 'name', label: 'Tailnet name' }],
  submit: 'Delete',
  isDestructive: true,
  async action({ name }: Values) {
    if (name !== tailnet.name) throw new ApiError(`type ${tailnet.name} to delete this tailnet`, 400, 'body.name');
    await change(path`DELETE /v1/tailnet/${tailnet.id}`);
  },
});

const release = (name: string) => ({
  title: `Release the name ${name}`,
  content: <p>The next tailnet with this name gets the URL and the token issuer of the deleted one.</p>,
  submit: 'Release name',
  isDestructive: true,
  action: () => change(path`DELETE /v1/reserved-tailnet-name/${name}`),
});
