// Audit log, newest first, in pages.

import { call } from '../api';
import { Fragment, h } from '../dom';
import { type Field, Form, type Values } from '../form';
import { read } from '../live';
import { link, route, setParameters } from '../route';
import type { AuditPage, AuditRecord } from '../types';
import { Badge, Loaded, Table } from '../ui';

const RESULTS = ['', 'done', 'requested', 'refused'].map((it): [string, string] => [it, it || 'any']);
const FILTERS: Field[] = [
  { name: 'actor', label: 'Actor' },
  { name: 'action', label: 'Action' },
  { name: 'target', label: 'Target' },
  { name: 'since', label: 'Since', hint: 'Such as 2026-01-31T00:00:00Z.' },
  { name: 'result', label: 'Result', options: RESULTS },
];

const COLUMNS = {
  Time: (it: AuditRecord) => <time datetime={it.time}>{it.time.slice(0, 19).replace('T', ' ')} UTC</time>,
  Actor: (it: AuditRecord) => [
    it.actor || 'unknown',
    <small>{[it.source, it.replica].filter(Boolean).join(' at ')}</small>,
  ],
  Action: (it: AuditRecord) => [
    `${it.action} `,
    it.result !== 'done' && <Badge tone={it.result === 'refused' ? 'bad' : 'plain'}>{it.result}</Badge>,
    it.count > 1 && <Badge>{it.count} times</Badge>,
    <small>{it.target}</small>,
  ],
  Details: (it: AuditRecord) => it.reason || (it.changes.length > 0 && <Changes record={it} />),
};

export function Audit() {
  const { query } = route();
  const filters = Object.fromEntries(FILTERS.map(({ name }) => [name, query.get(name) ?? '']));
  const fields = FILTERS.map((field) => ({ ...field, value: filters[field.name], isOptional: true }));
  const before = query.get('before') ?? '';
  async function filter(values: Values) {
    // This request returns the error for a field.
    await call(`GET /v1/audit?${new URLSearchParams({ ...values, limit: '1' })}`);
    setParameters({ ...values, before: '' });
  }
  const show = ({ records, next }: AuditPage) => (
    <>
      <Table rows={records} columns={COLUMNS} id={(it) => it.id} empty="No record was found." />
      <p class="examples">
        {before && <a href={link('audit', filters)}>Newest records</a>}
        {next && <a href={link('audit', { ...filters, before: next })}>Older records</a>}
      </p>
    </>
  );
  return (
    <>
      <div class="inline">
        <Form fields={fields} submit="Filter" action={filter} />
      </div>
      <Loaded
        from={read<AuditPage>(`/v1/audit?${new URLSearchParams({ ...filters, before, limit: '50' })}`)}
        show={show}
      />
    </>
  );
}

const Changes = ({ record }: { record: AuditRecord }) => (
  <details>
    <summary>Changes</summary>
    {record.changes.map(({ object, field, before, after }) => (
      <div>
        {object} {field}: <del>{before}</del> <ins>{after}</ins>
      </div>
    ))}
    {record.moreChanges && 'Further changes were not recorded.'}
  </details>
);
