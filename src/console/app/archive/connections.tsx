// Connections of a node or a user. The search is expensive, so it runs on request and does not follow changes.

import './archive.css';
import { useMemo } from 'preact/hooks';
import { periodFields, periodQuery, withValues } from '../access/period_fields';
import { PRESETS, lastDays } from '../access/periods';
import { Exports } from '../access/report';
import { call, storedKey } from '../api';
import { now } from '../clock';
import { type Field, Form, type Values } from '../form';
import { Warnings } from '../keys/lineage';
import { can, read } from '../live';
import type {
  AgentStatus,
  ConnectionRow as Row,
  GetArchiveResponse as Archive,
  ListConnectionsResponse as Found,
} from '../openapi';
import { redraw } from '../redraw';
import { Table } from '../table';
import { count, exactTime, grouped, size, withLocalTimes } from '../text';
import { Notice, Section, Time } from '../ui';
import { CSV_COLUMNS, portOf } from './connection_rows';
import { NodeName, Source, ownerName } from './parties';

type Subject = { node: string } | { user: string };

const GUIDE = 'console/guides#log-connections';
const PERIODS = { 'Last 7 days': lastDays(7), 'Last 90 days': lastDays(90), ...PRESETS };

const DIRECTION: Field = {
  name: 'direction',
  label: 'Direction',
  options: [
    ['to', 'To this node'],
    ['from', 'From this node'],
  ],
};
const DESTINATION: Field = {
  name: 'to',
  label: 'Only to',
  placeholder: 'Any node, tag or address',
  isOptional: true,
};

export const readArchive = () => read<Archive>('/v1/archive');

/** The last result, which is still there after a visit to one of its nodes. */
let last: { id: string; values: Values; found: Found } | undefined;

export function Connections({ of: subject }: { of: Subject }) {
  if (!can('logs:configuration:read')) return null;
  const id = JSON.stringify([storedKey(), subject]);
  const shown = last?.id === id ? last : undefined;
  async function action(values: Values) {
    const { direction, ...others } = values;
    const filter = 'node' in subject ? { [direction]: `id:${subject.node}` } : { user: `id:${subject.user}` };
    const query = periodQuery({ ...others, ...filter }, PERIODS, new Date(now()));
    last = { id, values, found: await call(`GET /v1/connection?${query}`) };
    redraw();
  }
  const fields = [...periodFields(PERIODS), 'node' in subject ? DIRECTION : DESTINATION];
  const archive = readArchive().data;
  return (
    <Section
      title="Connections"
      summary={archive && <State archive={archive} subject={subject} />}
      actions={
        shown && <Exports name="connections" about="of the connections" columns={CSV_COLUMNS} report={shown.found} />
      }
    >
      <div key={id} class="connections">
        <div class="inline">
          <Form fields={withValues(fields, shown?.values)} submit="Show connections" action={action} />
        </div>
        {shown && <Result found={shown.found} />}
      </div>
    </Section>
  );
}

function State({ archive, subject }: { archive: Archive; subject: Subject }) {
  const guide = (
    <a href={GUIDE} target="_blank">
      run the agent
    </a>
  );
  if (!archive.logsConnections)
    return (
      <>
        Connection logs are off. Turn them on in the <a href="#/settings">settings</a>, and {guide} on your servers.
      </>
    );
  if ('user' in subject) return 'Where this user has connected, as the agents on servers and routers have reported.';
  const agent = archive.agents.find(({ nodeId }) => nodeId === subject.node);
  return agent ? <Agent of={agent} /> : <>To log the connections to this node, {guide} on it.</>;
}

const Agent = ({ of: { lastReport, completeSince, perPeer, hiddenPorts } }: { of: AgentStatus }) => (
  <>
    {completeSince ? (
      `The agent of this node has reported without a gap since ${exactTime(completeSince)}.`
    ) : (
      <span class="warning">
        The agent of this node has stopped. It last reported <Time at={lastReport} />.
      </span>
    )}
    {perPeer
      ? ' It cannot see ports, so it reports only the traffic of each peer.'
      : hiddenPorts.length > 0 &&
        ` It cannot see Tailscale SSH or Serve, on ${hiddenPorts.map((port) => `tcp:${port}`).join(', ')}.`}
  </>
);

const COLUMNS = {
  Who: { key: (row: Row) => ownerName(row.source), cell: (row: Row) => <Source of={row.source} /> },
  To: {
    key: (row: Row) => row.destination,
    cell: ({ destination, reporter }: Row) =>
      destination === reporter.node ? (
        <NodeName of={reporter} />
      ) : (
        <>
          {destination}
          <small>
            via <NodeName of={reporter} />
          </small>
        </>
      ),
  },
  Port: { key: portOf, cell: (row: Row) => [portOf(row), row.perPeer && <small>whichever node has connected</small>] },
  Connections: {
    key: (row: Row) => row.connections,
    cell: (row: Row) => (row.perPeer ? 'Unknown' : grouped(row.connections)),
  },
  Traffic: {
    key: (row: Row) => row.bytesSent + row.bytesReceived,
    cell: (row: Row) => [`${size(row.bytesSent)} sent`, <small>{size(row.bytesReceived)} received</small>],
  },
  Last: {
    key: (row: Row) => Date.parse(row.last),
    cell: (row: Row) => [exactTime(row.last), <small>first {exactTime(row.first)}</small>],
  },
};

function Result({ found: { since, until, rows, warnings } }: { found: Found }) {
  // The page is redrawn every second.
  const table = useMemo(
    () => <Table rows={rows} columns={COLUMNS} empty="No agent has reported such a connection." />,
    [rows],
  );
  return (
    <>
      <Notice tone="plain">
        {count(rows.length, 'row')} from {exactTime(since)} to {exactTime(until)}.
      </Notice>
      <Warnings texts={warnings.map(withLocalTimes)} />
      {table}
    </>
  );
}
