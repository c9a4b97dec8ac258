// The server's report of who has access, for a node, a user or a group.

import { Download } from 'lucide-preact';
import { useState } from 'preact/hooks';
import { download } from '../download';
import { Warnings } from '../keys/lineage';
import { can, isLimited, read } from '../live';
import { csvOf } from '../machines/csv';
import { Menu } from '../menu';
import type { GetAccessReportResponse as Report, AccessReportRow as Row } from '../openapi';
import { link } from '../route';
import { Table } from '../table';
import { inDays, withLocalTimes } from '../text';
import { Badge, Button, Loaded, Section, Time } from '../ui';
import { userLink } from '../users/list';
import { hasUsage, usageColumn, usageCsv } from './usage';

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
  if (access === 'guest')
    return [
      <Badge tone="warn">Guest</Badge>,
      until && (
        <small>
          ends <Time at={until} />
        </small>
      ),
    ];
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

/** Days without use, by the name of the filter. */
const UNUSED = { 'All access': 0, 'Unused for 7 days': 7, 'Unused for 30 days': 30, 'Unused for 90 days': 90 };

export function AccessReport({ title, query }: { title: string; query: Query }) {
  const [filter, setFilter] = useState({ label: 'All access', unusedSince: '' });
  if (isLimited() || !SCOPES.every(can)) return null;
  const { unusedSince } = filter;
  const report = read<Report>(
    `/v1/access/report?${new URLSearchParams({ ...query, ...(unusedSince && { unusedSince }) })}`,
  );
  const empty = unusedSince ? 'No access is known to be unused for that long.' : 'No rules currently grant access.';
  const show = ({ rows, warnings }: Report) => (
    <>
      {unusedSince && <Warnings texts={warnings.map(withLocalTimes)} />}
      <Table rows={rows} columns={{ ...COLUMNS, ...usageColumn(rows) }} empty={empty} />
    </>
  );
  const filters = Object.entries(UNUSED).map(([label, days]) => ({
    label,
    onSelect: () => setFilter({ label, unusedSince: days ? inDays(`${-days}`) : '' }),
  }));
  const rows = report.data?.rows ?? [];
  const actions = (
    <>
      {(unusedSince || hasUsage(rows)) && (
        <Menu label={`Show: ${filter.label}`} items={filters}>
          Show: {filter.label}
        </Menu>
      )}
      {report.data && <Exports name="access" columns={{ ...CSV_COLUMNS, ...usageCsv(rows) }} report={report.data} />}
    </>
  );
  return (
    <Section title={title} actions={actions}>
      <Loaded from={report} show={show} />
    </Section>
  );
}
