// Additional DNS records.

import { Pencil, Trash2 } from 'lucide-preact';
import { path } from '../api';
import { DialogButton, type Field, type Values, dialogItem, showWarnings } from '../form';
import { can, change, read } from '../live';
import { Menu } from '../menu';
import { readSuggestions } from '../machines/list';
import type { CreateDnsRecordResponse, DnsRecord, ListDnsRecordsResponse } from '../openapi';
import { previewed } from '../preview';
import { Table } from '../table';
import { Badge, Loaded, Section } from '../ui';

const ORIGINS = { config: 'Configuration file', file: 'Records file', api: 'Console or API' };

const COLUMNS = {
  Name: { key: (record: DnsRecord) => record.name, cell: (record: DnsRecord) => record.name },
  Type: (record: DnsRecord) => record.type,
  Value: ({ value, addresses }: DnsRecord) => (
    <>
      <code>{value}</code> {addresses?.length === 0 && <Badge tone="warn">No target</Badge>}
      {addresses && <div class="quiet">{addresses.join(', ')}</div>}
    </>
  ),
  Origin: (record: DnsRecord) => ORIGINS[record.source],
};

export function Records() {
  const show = ({ records }: ListDnsRecordsResponse) => (
    <Table rows={records} columns={COLUMNS} actions={actions} empty="No custom records." />
  );
  return (
    <Section
      title="Records"
      summary="Custom DNS names. An alias points to a node or service, and resolves only on nodes that can see its target."
      actions={can('dns') && <DialogButton dialog={add}>Add record</DialogButton>}
    >
      <Loaded from={read<ListDnsRecordsResponse>('/v1/dns/record')} show={show} />
    </Section>
  );
}

const deletion = ({ name, value }: DnsRecord) => path`DELETE /v1/dns/record/${name}?value=${value}`;

function actions(record: DnsRecord) {
  const remove = () => ({ title: `Delete ${record.name}`, ...previewed(() => [deletion(record)]) });
  const items = [
    dialogItem('Edit', () => edit(record), { icon: Pencil }),
    dialogItem('Delete', remove, { icon: Trash2, isDestructive: true }),
  ];
  return can('dns') && record.source === 'api' && <Menu label={`Actions for ${record.name}`} items={items} />;
}

const fields = (old?: DnsRecord): Field[] => [
  { name: 'name', label: 'Name', value: old?.name, hint: 'For example, grafana.example.com.' },
  {
    name: 'value',
    label: 'Value',
    value: old?.value,
    hint: 'An IPv4 or IPv6 address. For an alias, the name of a node, or svc:NAME.',
    suggestions: readSuggestions().names,
  },
];

const warn = ({ warnings }: CreateDnsRecordResponse) => showWarnings('The record is saved, with a warning', warnings);

const add = () => ({
  title: 'Add a DNS record',
  fields: fields(),
  ...previewed((values) => ['POST /v1/dns/record', values], warn),
});

/** Adds the new record first, so that a refusal leaves the old one. */
const edit = (old: DnsRecord) => ({
  title: `Edit ${old.name}`,
  submit: 'Save',
  isEdit: true,
  fields: fields(old),
  async action(values: Values) {
    const response = await change<CreateDnsRecordResponse>('POST /v1/dns/record', values);
    // Another spelling can mean the same record.
    if (response.record.name !== old.name || response.record.value !== old.value) await change(deletion(old));
    warn(response);
  },
});
