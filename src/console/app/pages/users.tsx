// Users and their roles.

import { path } from '../api';
import { Fragment, h } from '../dom';
import { DialogButton, type Values, showWarnings } from '../form';
import { can, change, read } from '../live';
import { link, parameter, setParameters } from '../route';
import type { User } from '../types';
import { Badge, Loaded, Search, Table, Time } from '../ui';

const ROLES = ['member', 'auditor', 'billing-admin', 'it-admin', 'network-admin', 'admin', 'owner'];
const POLICY_AFFECTED = 'Parts of the policy no longer have an effect';

export const readUsers = () => read<{ users: User[] }>('/v1/user');

export function Users() {
  const query = parameter('q');
  const matches = (it: User) => `${it.name} ${it.displayName} ${it.email}`.toLowerCase().includes(query.toLowerCase());
  const columns = {
    User: (it: User) => (
      <>
        <a href={link('machines', { q: `user:${it.name}` })}>{it.name}</a>{' '}
        {it.suspendedBy && <Badge tone="bad">Suspended by {it.suspendedBy.join(', ')}</Badge>}
        {it.mustLogInBy && <Badge tone="warn">Must log in</Badge>}
        {it.suspensionReason && <small>No access, because {it.suspensionReason}.</small>}
        <small>{[it.displayName, it.email, ...(it.groups ?? [])].filter(Boolean).join(', ')}</small>
      </>
    ),
    Role: (it: User) => it.role ?? 'member',
    Created: (it: User) => <Time at={it.createdAt} />,
    ...(can('users') && { Actions: actions }),
  };
  const show = ({ users }: { users: User[] }) => (
    <Table rows={users.filter(matches)} columns={columns} id={(it) => it.id} empty="No user was found." />
  );
  return (
    <>
      <div class="filters">
        <Search label="Search" value={query} onChange={(q) => setParameters({ q })} />
        {can('users') && (
          <DialogButton kind="primary" dialog={create}>
            Create user
          </DialogButton>
        )}
      </div>
      <Loaded from={readUsers()} show={show} />
    </>
  );
}

function actions(user: User) {
  const isSuspended = user.suspendedBy?.includes('admin');
  return (
    <div class="buttons">
      <DialogButton about={user.name} dialog={() => rename(user)}>
        Rename
      </DialogButton>
      <DialogButton about={user.name} dialog={() => setRole(user)}>
        Set role
      </DialogButton>
      <DialogButton about={user.name} dialog={() => (isSuspended ? restore : suspend)(user)}>
        {isSuspended ? 'Restore' : 'Suspend'}
      </DialogButton>
      <DialogButton about={user.name} dialog={() => remove(user)}>
        Delete
      </DialogButton>
    </div>
  );
}

const create = () => ({
  title: 'Create a user',
  fields: [
    { name: 'name', label: 'Name' },
    { name: 'displayName', label: 'Display name', isOptional: true },
    { name: 'email', label: 'Email', isOptional: true },
  ],
  action: (values: Values) => change('POST /v1/user', values),
});

async function changeUser(request: string) {
  showWarnings(POLICY_AFFECTED, (await change<{ warnings?: string[] }>(request)).warnings);
}

const rename = ({ id, name }: User) => ({
  title: `Rename ${name}`,
  fields: [{ name: 'newName', label: 'Name', value: name }],
  action: ({ newName }: Values) => changeUser(path`POST /v1/user/${id}/rename/${newName.trim()}`),
});

const setRole = ({ id, name, role }: User) => ({
  title: `Role of ${name}`,
  fields: [{ name: 'role', label: 'Role', value: role, options: ROLES.map((it): [string, string] => [it, it]) }],
  action: (values: Values) => change(path`POST /v1/user/${id}/role/${values.role}`),
});

const suspend = ({ id, name }: User) => ({
  title: `Suspend ${name}`,
  content: <p>The machines and keys of this user stop working until you restore the user.</p>,
  isDestructive: true,
  action: () => change(path`POST /v1/user/${id}/suspend`),
});

const restore = ({ id, name }: User) => ({
  title: `Restore ${name}`,
  action: () => change(path`POST /v1/user/${id}/restore`),
});

const remove = ({ id, name }: User) => ({
  title: `Delete ${name}`,
  content: <p>This also deletes the keys of this user. Remove the user's machines first.</p>,
  isDestructive: true,
  action: () => changeUser(path`DELETE /v1/user/${id}`),
});
