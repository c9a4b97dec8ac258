// Recently deleted nodes and users, which can be restored.

import { path } from '../api';
import { DialogButton, showWarnings } from '../form';
import { can, change, live, read } from '../live';
import { canRestore } from '../machines/owners';
import { parameter, setParameters } from '../route';
import { type Column, Table } from '../table';
import { count, words } from '../text';
import { Button, Loaded, Page, Search, Time } from '../ui';
import { readUsers } from '../users/list';
import { NODE_COLUMNS, type RestoredNode, review } from './review';

type Deleted = { id: string; name: string; deletedAt: string };
type Kind = 'node' | 'user';

/** Last part of the address of these pages, in the place of an ID. */
export const DELETED = 'deleted';

export const DeletedLink = ({ kind }: { kind: Kind }) => (
  <a class="button" href={`#/${kind}s/${DELETED}`}>
    Recently deleted
  </a>
);

export const DeletedNodes = () => <DeletedPage<RestoredNode & Deleted> kind="node" columns={NODE_COLUMNS} />;

export const DeletedUsers = () => (
  <DeletedPage<Deleted & { email: string }>
    kind="user"
    columns={{ User: (user) => user.name, Email: (user) => user.email }}
  />
);

/** IDs and times are left out, because most digits would find them. */
function matches(row: Deleted & Partial<RestoredNode & { email: string }>, query: string) {
  const text = [row.name, row.email, row.user, row.tags, row.ipAddresses, row.approvedRoutes].join(' ').toLowerCase();
  return words(query.toLowerCase()).every((word) => text.includes(word));
}

const isRestorable = (row: Deleted | (Deleted & RestoredNode)) =>
  !('tags' in row) || canRestore(live.session!, row, readUsers().data?.users ?? []);

function DeletedPage<T extends Deleted>({ kind, columns }: { kind: Kind; columns: Record<string, Column<T>> }) {
  const list = read<Record<string, T[]>>(`/v1/deleted/${kind}`);
  const query = parameter('q');
  const rows = list.data?.[`${kind}s`].filter((row) => matches(row, query)) ?? [];
  const canChange = can(kind === 'node' ? 'devices:core' : 'users');
  const restorable = canChange ? rows.filter(isRestorable) : [];
  const actions = (row: T) => (
    <div class="buttons">
      {isRestorable(row) && (
        <Button label={`Restore ${row.name}`} onClick={() => restore(kind, [row])}>
          Restore
        </Button>
      )}
      {kind === 'node' && (
        <DialogButton kind="destructive" about={row.name} dialog={() => markAsStolen(row)}>
          Mark as stolen
        </DialogButton>
      )}
    </div>
  );
  const show = () => (
    <Table
      rows={rows}
      id={(row) => row.id}
      columns={{
        ...columns,
        Deleted: { cell: (row) => <Time at={row.deletedAt} />, key: (row) => Date.parse(row.deletedAt) },
      }}
      order={{ column: 'Deleted', isDescending: true }}
      actions={canChange ? actions : undefined}
      empty={`No deleted ${kind}s found.`}
    />
  );
  return (
    <Page
      title={`Deleted ${kind}s`}
      summary={`A deleted ${kind} can be restored for seven days.`}
      back={[kind === 'node' ? 'Nodes' : 'Users', `#/${kind}s`]}
      actions={
        restorable.length > 1 && (
          <Button onClick={() => restore(kind, restorable)}>Restore {count(restorable.length, kind)}</Button>
        )
      }
    >
      <div class="toolbar">
        <Search label="Search" value={query} onChange={(q) => setParameters({ q })} />
      </div>
      <Loaded from={list} show={show} />
    </Page>
  );
}

const restore = (kind: Kind, rows: Deleted[]) =>
  review({
    title: `Restore ${rows.length === 1 ? rows[0].name : count(rows.length, kind)}`,
    submit: 'Restore',
    request: `POST /v1/deleted/${kind}/restore`,
    body: { ids: rows.map((row) => row.id) },
  });

const markAsStolen = ({ id, name }: Deleted) => ({
  title: `Mark ${name} as stolen`,
  content: (
    <p>
      This makes the deletion permanent, and refuses new logins from the device. If the device has logged in again, its
      new node is deleted too; the next step names that node.
    </p>
  ),
  isDestructive: true,
  async action() {
    const { warnings } = await change<{ warnings?: string[] }>(path`DELETE /v1/node/${id}/stolen`);
    showWarnings('The thief can still get in', warnings);
  },
});
