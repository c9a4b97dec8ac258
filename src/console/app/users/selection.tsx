// Actions for several users at once.

import { Download } from 'lucide-preact';
import { path } from '../api';
import { download } from '../download';
import { DialogButton } from '../form';
import { live } from '../live';
import { forEach, listed } from '../machines/bulk';
import { csvOf } from '../machines/csv';
import { count } from '../text';
import { Button } from '../ui';
import { type Person, readUsers } from './list';
import { userName } from './name';
import { includesAllOwners } from './owners';
import { roleOf, sourceOf, stateOf } from './table';

const COLUMNS = {
  ID: (user: Person) => user.id,
  Name: (user: Person) => user.name,
  'Display name': (user: Person) => user.displayName,
  Email: (user: Person) => user.email,
  Role: roleOf,
  Groups: (user: Person) => user.allGroups.join(' '),
  Nodes: (user: Person) => user.activity?.deviceCount,
  Source: sourceOf,
  State: stateOf,
  Created: (user: Person) => user.createdAt,
};

const NO_OWNER = {
  code: 'last_owner',
  text: 'the tailnet loses its last owner, and only an operator can name another one',
};

export const ExportUsers = ({ users }: { users: Person[] }) => (
  <Button
    icon={Download}
    onClick={() => download('users.csv', new Blob([csvOf(COLUMNS, users)], { type: 'text/csv' }))}
  >
    Export CSV
  </Button>
);

export function SelectionButtons({ users }: { users: Person[] }) {
  if (!users.every((user) => live.session?.grantableRoles.includes(roleOf(user)))) return null;
  const named = users.map((user) => ({ ...user, givenName: userName(user) }));
  function button(label: 'Suspend' | 'Restore', effect: string) {
    const chosen = named.filter((user) => !!user.suspendedBy?.includes('admin') === (label === 'Restore'));
    const includesCaller = label === 'Suspend' && chosen.some((user) => user.id === live.session?.user?.id);
    const lockouts = label === 'Suspend' && includesAllOwners(chosen, readUsers().data?.users ?? []) ? [NO_OWNER] : [];
    const dialog = () => ({
      title: `${label} ${count(chosen.length, 'user')}`,
      content: (
        <p>
          {effect}: {listed(chosen)}.{includesCaller && ' This includes your own account, which is suspended last.'}
        </p>
      ),
      isDestructive: label === 'Suspend',
      action: forEach(chosen, ({ id }) => [path`POST /v1/user/${id}/${label.toLowerCase()}`], { lockouts }),
    });
    return chosen.length > 0 && <DialogButton dialog={dialog}>{label}</DialogButton>;
  }
  return (
    <>
      {button('Suspend', 'The nodes of these users, and the secrets that they received, will stop working')}
      {button('Restore', 'The nodes and keys of these users will work again')}
    </>
  );
}
