// Audit log, newest first, in pages.

import { Download, ScrollText, Undo2, X } from 'lucide-preact';
import { call } from '../api';
import { actorName } from '../audit/actor_names';
import { ActorSearch, readActorName, readActors } from '../audit/actors';
import { Changes, Sentence } from '../audit/record';
import { now } from '../clock';
import { download } from '../download';
import { DialogButton, openDialog } from '../form';
import { read } from '../live';
import { Menu } from '../menu';
import { link, route, setParameters } from '../route';
import { useSettled } from '../settled';
import type { AuditPage, AuditRecord } from '../types';
import { Badge, Empty, Icon, Loaded, Page, Search } from '../ui';
import { UndoMenu, canUndo, undoByActor } from '../undo/records';

/** Filters whose results always include routine work. */
const SEARCHES = ['actor', 'action', 'object', 'target', 'record'];
const FILTERS = [...SEARCHES, 'result', 'since', 'until', 'routine'];
const PAGE_RECORDS = '50';
const EXPORT_PAGE_RECORDS = '1000';
const PERIODS_IN_HOURS = { 'Last hour': 1, 'Last 24 hours': 24, 'Last 7 days': 168, 'Last 30 days': 720 };
/** Texts that the names of actions contain. */
const AREAS = {
  Nodes: 'node.',
  Users: 'user.',
  Policy: 'policy.',
  Keys: 'key.',
  'Sign-ins': 'sign_in',
  Services: 'service.',
  DNS: 'dns.',
  Webhooks: 'webhook.',
  'Log streams': 'log_stream.',
  Reviews: 'review.',
  Recordings: 'recording.',
  Configuration: 'config.',
  Cluster: 'cluster.',
  Replicas: 'replica.',
};
const RESULTS = { Done: 'done', Requested: 'requested', Refused: 'refused' };

type Filters = Record<string, string>;

const filterBy = (filters: Filters) => setParameters({ ...filters, record: '', before: '' });

const isSearch = (filters: Filters) => SEARCHES.some((name) => filters[name]);

/** Returns the parameters of the API for a page. It selects a single record by the IDs around it. */
function queryOf({ record, ...filters }: Filters, page: Filters) {
  const around = /^[1-9]\d*$/.test(record) && { after: `${BigInt(record) - 1n}`, before: `${BigInt(record) + 1n}` };
  return new URLSearchParams({ ...filters, ...page, ...around });
}

export function Audit() {
  const { query } = route();
  const filters: Filters = Object.fromEntries(FILTERS.map((name) => [name, query.get(name) ?? '']));
  const before = query.get('before') ?? '';
  const actor = useSettled(filters.actor);
  const routine = String(isSearch({ ...filters, actor }) || !!filters.routine);
  const page = read<AuditPage>(`/v1/audit?${queryOf(filters, { actor, routine, before, limit: PAGE_RECORDS })}`);
  const actors = readActors().map(actorName);
  const show = ({ records, next }: AuditPage) => (
    <>
      {records.length === 0 && (
        <Empty icon={ScrollText} title="No records found">
          {filters.record
            ? `The audit log no longer has record ${filters.record}.`
            : 'Choose a longer period, or remove a filter.'}
        </Empty>
      )}
      {[...new Set(records.map(dayOf))].map((day) => (
        <Day key={day} day={day} records={records.filter((record) => dayOf(record) === day)} />
      ))}
      <p class="buttons">
        {before && (
          <a class="button" href={link('audit', filters)}>
            Newest records
          </a>
        )}
        {next && (
          <a class="button" href={link('audit', { ...filters, before: next })}>
            Older records
          </a>
        )}
      </p>
    </>
  );
  const dialog = () => ({
    title: 'Export the audit log',
    content: (
      <p>
        The file contains the matching records, oldest first, with one JSON object per line. It includes routine work.
      </p>
    ),
    action: () => exportRecords(filters),
  });
  return (
    <Page
      title="Audit log"
      summary={
        <>
          Who changed what. Reads are not recorded, except for playing a session. Log streams are in the{' '}
          <a href="#/settings">settings</a>.
        </>
      }
      actions={
        <>
          {canUndo() && (
            <DialogButton icon={Undo2} dialog={() => undoByActor(readActorName(filters.actor), actors)}>
              Undo changes
            </DialogButton>
          )}
          <DialogButton icon={Download} dialog={dialog}>
            Export
          </DialogButton>
        </>
      }
    >
      <Toolbar filters={filters} actor={actor} />
      <Loaded from={page} show={show} />
    </Page>
  );
}

function Toolbar({ filters, actor }: { filters: Filters; actor: string }) {
  const choice = (title: string, name: string, values: Record<string, string>) => {
    const chosen =
      filters[name] && (Object.keys(values).find((label) => values[label] === filters[name]) ?? filters[name]);
    const items = Object.entries({ Any: '', ...values }).map(([label, value]) => ({
      label,
      onSelect: () => filterBy({ [name]: value }),
    }));
    const text = chosen ? `${title}: ${chosen}` : title;
    return (
      <Menu label={text} items={items}>
        {text}
      </Menu>
    );
  };
  return (
    <div class="toolbar">
      <Search
        label="Target"
        hint="Name or ID of a node, user, group or key"
        value={filters.target}
        onChange={(target) => filterBy({ target, object: '' })}
      />
      <ActorSearch value={filters.actor} settled={actor} onChange={(text) => filterBy({ actor: text })} />
      <Period filters={filters} />
      {choice('Action', 'action', AREAS)}
      {choice('Result', 'result', RESULTS)}
      <label title="Successes of scheduled work, such as backups. A search always includes them.">
        <input
          type="checkbox"
          checked={isSearch(filters) || !!filters.routine}
          disabled={isSearch(filters)}
          onChange={() => filterBy({ routine: filters.routine ? '' : 'true' })}
        />{' '}
        Show routine work
      </label>
      {filters.record && <Badge>Only record {filters.record}</Badge>}
      {Object.values(filters).some(Boolean) && (
        <a class="button" href="#/audit">
          <Icon of={X} />
          Clear
        </a>
      )}
    </div>
  );
}

function Period({ filters: { since, until } }: { filters: Filters }) {
  const presets = Object.entries(PERIODS_IN_HOURS).map(([label, hours]) => ({
    label,
    onSelect: () => filterBy({ since: new Date(now() - hours * 3600_000).toISOString(), until: '' }),
  }));
  const local = (day: string, time: string) => day && new Date(`${day}T${time}`).toISOString();
  const chooseDates = () =>
    openDialog({
      title: 'Choose dates',
      fields: [
        { name: 'since', label: 'First day', type: 'date', isOptional: true },
        { name: 'until', label: 'Last day', type: 'date', isOptional: true },
      ],
      submit: 'Filter',
      action: async (days) =>
        filterBy({ since: local(days.since, '00:00:00'), until: local(days.until, '23:59:59.999') }),
    });
  const items = [
    { label: 'Any time', onSelect: () => filterBy({ since: '', until: '' }) },
    ...presets,
    { label: 'Choose dates', onSelect: chooseDates },
  ];
  const short = (time: string) =>
    isNaN(Date.parse(time))
      ? time
      : new Date(time).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' });
  const text = since ? `Since ${short(since)}` : until ? `Until ${short(until)}` : 'Period';
  return (
    <Menu label={text} items={items}>
      {text}
    </Menu>
  );
}

const dayOf = (record: AuditRecord) => new Date(record.time).toLocaleDateString(undefined, { dateStyle: 'full' });

const Day = ({ day, records }: { day: string; records: AuditRecord[] }) => (
  <>
    <h2 class="day">
      <time>{day}</time>
    </h2>
    <ol class="records card">
      {records.map((record) => (
        <li key={record.id}>
          <time datetime={record.time} title={record.time}>
            {new Date(record.time).toTimeString().slice(0, 8)}
          </time>
          <div>
            <Sentence record={record} />
            <Changes record={record} />
          </div>
          <span class="origin">
            {record.source} {record.replica && `via replica ${record.replica}`}
          </span>
          <UndoMenu record={record} />
        </li>
      ))}
    </ol>
  </>
);

async function exportRecords(filters: Filters) {
  const lines: string[] = [];
  for (let after: string | undefined = '0'; after !== undefined;) {
    const page: AuditPage = await call(
      `GET /v1/audit?${queryOf(filters, { routine: 'true', after, limit: EXPORT_PAGE_RECORDS })}`,
    );
    lines.push(...page.records.map((record) => `${JSON.stringify(record)}\n`));
    after = page.next ?? undefined;
  }
  download('audit.jsonl', new Blob(lines));
}
