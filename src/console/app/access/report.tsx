// The server's report of who has access, for a node, a user or a group.

import { Download } from 'lucide-preact';
import { download } from '../download';
import { can, isLimited, read } from '../live';
import { csvOf } from '../machines/csv';
import type { GetAccessReportResponse as Report, AccessReportRow as Row } from '../openapi';
import { link } from '../route';
import { Table } from '../table';
import { Badge, Button, Loaded, Section, Time } from '../ui';
import { userLink } from '../users/list';

const SCOPES = ['policy_file:read', 'users:read', 'devices:core:read', 'services:read'];
/** A longer list of names is collapsed. */
const NAMES_MAX = 5;

const list = (items: string[]) => items.join(', ');

const names = (items: string[]) =>
  items.length > NAMES_MAX ? (
    <details>
      <summary>Show all {items.length}</summary>
      {list(items)}
    </details>
  ) : (
    <small>{list(items)}</small>
  );

function terms({ access, approvers, until }: Row) {
  if (access === 'permanent') return 'Permanent';
  if (!until) return [<Badge>On request</Badge>, approvers.length > 0 && <small>approvers: {list(approvers)}</small>];
  return [
    <Badge tone="warn">Temporary</Badge>,
    <small>
      approved by {list(approvers)}, ends <Time at={until} />
    </small>,
  ];
}

export const allowed = ({ ports, sshUsers }: Row) =>
  sshUsers.length > 0 ? `SSH as ${list(sshUsers)}` : list(ports.map((port) => (port === '*' ? 'All ports' : port)));

const COLUMNS = {
  Who: (row: Row) => (row.kind === 'user' ? [<a href={userLink(row)}>{row.name}</a>, names(row.devices)] : row.name),
  To: (row: Row) => [row.destination, names(row.hosts)],
  Allows: (row: Row) => [allowed(row), <small>{list(row.notes)}</small>],
  Access: terms,
  Rule: ({ line, source }: Row) => [
    line > 0 ? <a href={link('policy', { line: `${line}` })}>Line {line}</a> : 'Default',
    <small>for {source}</small>,
  ],
};

const CSV_COLUMNS: Record<string, (row: Row) => unknown> = {
  Name: (row) => row.name,
  Kind: (row) => row.kind,
  Devices: (row) => list(row.devices),
  Access: (row) => row.access,
  Source: (row) => row.source,
  Destination: (row) => row.destination,
  Hosts: (row) => list(row.hosts),
  Ports: (row) => list(row.ports),
  'SSH users': (row) => list(row.sshUsers),
  Rule: (row) => row.rule,
  Line: (row) => row.line || '',
  Approvers: (row) => list(row.approvers),
  Until: (row) => row.until,
  Notes: (row) => list(row.notes),
};

interface ExportsProps<T> {
  /** Name of the files, without the extension. */
  name: string;
  /** Completes the names of the buttons for screen readers. */
  about?: string;
  columns: Record<string, (row: T) => unknown>;
  report: { rows: T[] };
}

export function Exports<T>({ name, about, columns, report }: ExportsProps<T>) {
  const button = (format: string, type: string, text: () => string) => (
    <Button
      icon={Download}
      label={about && `Export ${format} ${about}`}
      onClick={() => download(`${name}.${format.toLowerCase()}`, new Blob([text()], { type }))}
    >
      Export {format}
    </Button>
  );
  return (
    <>
      {button('CSV', 'text/csv', () => csvOf(columns, report.rows))}
      {button('JSON', 'application/json', () => JSON.stringify(report))}
    </>
  );
}

type Query = { destination: string } | { user: string } | { group: string };

export function AccessReport({ title, query }: { title: string; query: Query }) {
  if (isLimited() || !SCOPES.every(can)) return null;
  const report = read<Report>(`/v1/access/report?${new URLSearchParams(query)}`);
  const show = ({ rows }: Report) => <Table rows={rows} columns={COLUMNS} empty="No rules currently grant access." />;
  return (
    <Section
      title={title}
      actions={report.data && <Exports name="access" columns={CSV_COLUMNS} report={report.data} />}
    >
      <Loaded from={report} show={show} />
    </Section>
  );
}
