// Additional DNS records.

import { Trash2 } from 'lucide-preact';
import { path } from '../api';
import { DialogButton, type Values, dialogItem } from '../form';
import { can, change, read } from '../live';
import { Menu } from '../menu';
import type { DnsRecord, ListDnsRecordsResponse } from '../openapi';
import { Table } from '../table';
import { Loaded, Section } from '../ui';

const ORIGINS = { config: 'Configuration file', file: 'File of records', api: 'Console or API' };

const COLUMNS = {
  Name: { key: (it: DnsRecord) => it.name, cell: (it: DnsRecord) => it.name },
  Type: (it: DnsRecord) => it.type,
  Value: (it: DnsRecord) => <code>{it.value}</code>,
  Origin: (it: DnsRecord) => ORIGINS[it.source],
};

export function Records() {
  const show = ({ records }: ListDnsRecordsResponse) => (
    <Table rows={records} columns={COLUMNS} actions={actions} empty="There is no additional record." />
  );
  return (
    <Section
      title="Records"
      summary="Names that all machines resolve, in addition to those of machines and services."
      actions={can('dns') && <DialogButton dialog={add}>Add record</DialogButton>}
    >
      <Loaded from={read<ListDnsRecordsResponse>('/v1/dns/record')} show={show} />
    </Section>
  );
}

function actions({ name, value, source }: DnsRecord) {
  const remove = () => ({
    title: `Delete ${name}`,
    action: () => change(path`DELETE /v1/dns/record/${name}?value=${value}`),
  });
  const item = can('dns') && source === 'api' && dialogItem('Delete', remove, { icon: Trash2, isDestructive: true });
  return <Menu label={`Actions for ${name}`} items={[item]} />;
}

const add = () => ({
  title: 'Add a DNS record',
  fields: [
    { name: 'name', label: 'Name', hint: 'Such as grafana.example.com.' },
    { name: 'value', label: 'Address', hint: 'IPv4 or IPv6.' },
  ],
  action: ({ name, value }: Values) => change('POST /v1/dns/record', { name: name.trim(), value: value.trim() }),
});
