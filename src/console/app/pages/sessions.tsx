// Recorded sessions, newest first.

import { SquareTerminal } from 'lucide-preact';
import { useMemo, useRef } from 'preact/hooks';
import { periodFields, periodQuery, withValues } from '../access/period_fields';
import { PRESETS, lastDays } from '../access/periods';
import { asError } from '../api';
import { NodeName, Source, ownerName } from '../archive/parties';
import { Session, accountOf, lengthOf, sessionLink } from '../archive/session';
import { now } from '../clock';
import { type Field, Form, type Values } from '../form';
import { Warnings } from '../keys/lineage';
import { read } from '../live';
import type { ListRecordingsResponse as Found, Recording } from '../openapi';
import { parameter, route, setParameters } from '../route';
import { Table } from '../table';
import { exactTime, withLocalTimes, withoutControls } from '../text';
import { Badge, Empty, Loaded, Page } from '../ui';

const LIMIT = '500';
const PERIODS = { 'Any time': () => ({}), 'Last 24 hours': lastDays(1), 'Last 7 days': lastDays(7), ...PRESETS };

const FIELDS: Field[] = [
  { name: 'user', label: 'User', placeholder: 'Anyone', isOptional: true },
  { name: 'from', label: 'Device', placeholder: 'Any node or tag', isOptional: true },
  { name: 'server', label: 'Server', placeholder: 'Any node or tag', isOptional: true },
  { name: 'localUser', label: 'Local user', placeholder: 'Any account', isOptional: true },
  ...periodFields(PERIODS),
];

const COLUMNS = {
  Started: {
    key: (recording: Recording) => Date.parse(recording.started),
    cell: ({ id, started }: Recording) => <a href={sessionLink(id)}>{exactTime(started)}</a>,
  },
  Who: { key: ({ source }: Recording) => ownerName(source), cell: ({ source }: Recording) => <Source of={source} /> },
  Server: {
    key: ({ server }: Recording) => server.node,
    cell: ({ server }: Recording) => <NodeName of={server} />,
  },
  Account: {
    key: accountOf,
    cell: (recording: Recording) => [
      accountOf(recording),
      recording.command && <code class="session-command quiet">{withoutControls(recording.command)}</code>,
    ],
  },
  Length: {
    key: ({ started, ended }: Recording) => Date.parse(ended) - Date.parse(started),
    cell: (recording: Recording) => [
      `${lengthOf(recording)} `,
      (recording.part > 1 || recording.ending === 'continued') && <Badge>Part {recording.part}</Badge>,
      recording.ending === 'interrupted' && <Badge tone="warn">Interrupted</Badge>,
    ],
  },
};

const open = ({ id }: Recording) => (
  <a class="button" href={sessionLink(id)} aria-label={`Open the session ${id}`}>
    Open
  </a>
);

const complete = (valueOf: (name: string) => string): Values =>
  Object.fromEntries(FIELDS.map(({ name }) => [name, valueOf(name)]));

const queryOf = (filters: Values) => periodQuery({ ...filters, limit: LIMIT }, PERIODS, new Date(now()));

export function Sessions() {
  const { id } = route();
  return id ? <Session id={id} /> : <List />;
}

function List() {
  const filters = complete(parameter);
  // A period that ends now must not change with each redraw.
  const { query, error } = useMemo(() => {
    try {
      return { query: queryOf(filters) };
    } catch (thrown) {
      return { error: asError(thrown) };
    }
  }, [JSON.stringify(filters)]);
  const empty = Object.entries(filters).some(([, value]) => value && value !== 'Any time') ? (
    <Empty icon={SquareTerminal} title="No sessions match" action={<a href="#/sessions">Show all sessions</a>} />
  ) : (
    <Empty icon={SquareTerminal} title="No recorded sessions yet">
      Run a recorder, and name it in the SSH rules of the policy, as{' '}
      <a href="console/guides#record-ssh-sessions" target="_blank">
        the guide
      </a>{' '}
      describes. A session appears here when it has ended.
    </Empty>
  );
  const show = ({ recordings, hasMore, warnings }: Found) => (
    <>
      <Warnings texts={warnings.map(withLocalTimes)} />
      <Table rows={recordings} columns={COLUMNS} id={(recording) => recording.id} actions={open} empty={empty} />
      {hasMore && <p class="quiet">These are the newest {LIMIT} sessions. Use the filters to find older ones.</p>}
    </>
  );
  return (
    <Page title="Sessions" summary="Recordings of what people did over Tailscale SSH.">
      <Filters filters={filters} />
      <Loaded from={query ? read<Found>(`/v1/recording?${query}`) : { error }} show={show} />
    </Page>
  );
}

function Filters({ filters }: { filters: Values }) {
  // A link replaces the form, but its own search does not, which would take the focus away.
  const form = useRef({ key: 0, text: '' }).current;
  const text = JSON.stringify(filters);
  if (form.text !== text) Object.assign(form, { key: form.key + 1, text });
  async function action(values: Values) {
    const next = complete((name) => values[name] ?? '');
    // Throws if the dates are in the wrong order.
    queryOf(next);
    form.text = JSON.stringify(next);
    setParameters(next);
  }
  return (
    <div key={form.key} class="inline">
      <Form fields={withValues(FIELDS, filters)} submit="Search" action={action} />
    </div>
  );
}
