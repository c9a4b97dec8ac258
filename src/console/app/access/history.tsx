// Who had access in a period. The report is expensive, so it is loaded on request and does not follow changes.

import './history.css';
import { useMemo, useState } from 'preact/hooks';
import { call, storedKey } from '../api';
import { now } from '../clock';
import { type Field, Form, type Values, openDialog } from '../form';
import { Warnings } from '../keys/lineage';
import { can, isLimited } from '../live';
import type { AccessCause, GetAccessHistoryResponse as AccessHistory, AccessPeriod as Row } from '../openapi';
import { redraw } from '../redraw';
import { link } from '../route';
import { Table } from '../table';
import { count, exactTime, withLocalTimes, words } from '../text';
import { Badge, Facts, Notice, Search, Section } from '../ui';
import { periodFields, periodQuery, withValues } from './period_fields';
import { PRESETS, placeOf } from './periods';
import { Exports, allowed } from './report';

type Query = { destination: string } | { user: string };

/** The last report, which is still there after a visit to one of its audit records. */
let last: { id: string; values: Values; history: AccessHistory } | undefined;

const fieldsOf = (query: Query): Field[] => [
  ...periodFields(PRESETS),
  'user' in query
    ? { name: 'destination', label: 'Only this destination', placeholder: 'Any node or tag', isOptional: true }
    : { name: 'user', label: 'Only this user', placeholder: 'Anyone', isOptional: true },
];

export function AccessOverTime({ summary, query }: { summary: string; query: Query }) {
  if (isLimited() || !can('logs:configuration:read')) return null;
  const id = JSON.stringify([storedKey(), query]);
  const shown = last?.id === id ? last : undefined;
  async function action(values: Values) {
    const parameters = periodQuery({ ...values, ...query }, PRESETS, new Date(now()));
    last = { id, values, history: await call(`GET /v1/access/history?${parameters}`) };
    redraw();
  }
  const exports = shown && (
    <Exports name="access-history" about="of the history" columns={CSV_COLUMNS} report={shown.history} />
  );
  return (
    <Section title="Access over time" summary={summary} actions={exports}>
      <div key={id} class="past-access">
        <div class="inline">
          <Form fields={withValues(fieldsOf(query), shown?.values)} submit="Show history" action={action} />
        </div>
        {shown && <Timeline history={shown.history} />}
      </div>
    </Section>
  );
}

function Timeline({ history }: { history: AccessHistory }) {
  const { since, until, completeSince, rows, warnings } = history;
  const [search, setSearch] = useState('');
  const table = useMemo(() => {
    const wanted = words(search.toLowerCase());
    const textOf = ({ access }: Row) => [access.name, access.source, access.destination, allowed(access)].join(' ');
    const found = rows.filter((row) => wanted.every((word) => textOf(row).toLowerCase().includes(word)));
    const empty = rows.length > 0 ? 'No rows match the search.' : 'The history has no access in this period.';
    return <Table rows={found} columns={columnsOf(history)} empty={empty} />;
  }, [history, search]);
  return (
    <>
      <Notice tone="plain">
        {count(rows.length, 'row')} from {exactTime(since)} to {exactTime(until)}. The history is complete since{' '}
        {exactTime(completeSince)}.
      </Notice>
      <Warnings texts={warnings.map(withLocalTimes)} />
      {rows.length > 0 && (
        <div class="toolbar">
          <Search label="Search the history" hint="Search by name, group or port" value={search} onChange={setSearch} />
        </div>
      )}
      {table}
    </>
  );
}

const startOf = ({ start, granted }: Row) => (granted ? exactTime(start) : 'before the period');
const endOf = ({ end }: Row) => (end ? exactTime(end) : 'the end of the period');

const columnsOf = (history: AccessHistory) => ({
  Who: {
    key: ({ access }: Row) => access.name,
    cell: ({ access }: Row) => [<strong>{access.name}</strong>, <small>as {access.source}</small>],
  },
  To: { key: ({ access }: Row) => access.destination, cell: ({ access }: Row) => access.destination },
  Allows: ({ access }: Row) => [
    allowed(access),
    ' ',
    access.access === 'temporary' && <Badge tone="warn">Temporary</Badge>,
    access.access === 'guest' && <Badge tone="warn">Guest</Badge>,
  ],
  Timeline: { key: (row: Row) => Date.parse(row.start), cell: (row: Row) => <Bar row={row} history={history} /> },
});

function Bar({ row, history }: { row: Row; history: AccessHistory }) {
  const { start, length } = placeOf(row, history);
  const title = `Access of ${row.access.name} to ${row.access.destination}`;
  const times = `From ${startOf(row)} to ${endOf(row)}`;
  const open = () => openDialog({ title, content: <Details row={row} /> });
  return (
    <>
      <button type="button" class="span" aria-label={`${title}. ${times}`} title="Show the details" onClick={open}>
        <span style={{ '--start': `${start}%`, '--length': `${length}%` }} />
      </button>
      <small>{times}</small>
    </>
  );
}

const Cause = ({ of: { change, author, reason, record } }: { of: AccessCause }) => (
  <>
    {change}
    {author && <small>by {author}</small>}
    {reason && <small>{reason}</small>}
    {record && <a href={link('audit', { record })}>Audit record {record}</a>}
  </>
);

function Details({ row }: { row: Row }) {
  const { access, policyVersion, granted, ended, approver, reason } = row;
  const place = access.line > 0 ? `, line ${access.line}` : '';
  const facts = {
    Allows: allowed(access),
    Conditions: access.notes.join(', '),
    From: startOf(row),
    Until: endOf(row),
    Rule: policyVersion ? `${access.rule}${place} of policy version ${policyVersion}` : 'Default, without a policy',
    'Included as': access.source,
    'Granted by': granted && <Cause of={granted} />,
    Approver: approver,
    Reason: reason !== granted?.reason && reason,
    'Ended by': ended && <Cause of={ended} />,
  };
  return <Facts facts={facts} />;
}

const causeColumns = (title: string, causeOf: (row: Row) => AccessCause | null | undefined) => ({
  [`${title} by change`]: (row: Row) => causeOf(row)?.change,
  [`${title} by author`]: (row: Row) => causeOf(row)?.author,
  [`${title} with comment`]: (row: Row) => causeOf(row)?.reason,
  [`${title} in audit record`]: (row: Row) => causeOf(row)?.record,
});

const CSV_COLUMNS: Record<string, (row: Row) => unknown> = {
  Name: ({ access }) => access.name,
  Kind: ({ access }) => access.kind,
  Access: ({ access }) => access.access,
  Source: ({ access }) => access.source,
  Destination: ({ access }) => access.destination,
  Ports: ({ access }) => access.ports.join(', '),
  'SSH users': ({ access }) => access.sshUsers.join(', '),
  Notes: ({ access }) => access.notes.join(', '),
  Start: (row) => row.start,
  End: (row) => row.end,
  'Policy version': (row) => row.policyVersion || '',
  Rule: ({ access }) => access.rule,
  Line: ({ access }) => access.line || '',
  Approver: (row) => row.approver,
  Reason: (row) => row.reason,
  ...causeColumns('Granted', (row) => row.granted),
  ...causeColumns('Ended', (row) => row.ended),
};
