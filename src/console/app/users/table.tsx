// Table of users, and the labels of their state.

import type { ComponentChildren } from 'preact';
import { Menu } from '../menu';
import { Table } from '../table';
import type { User } from '../types';
import { Chip, Status, Time } from '../ui';
import { userActions } from './actions';
import { type Person, groupLink, userLink } from './list';
import { secondName, userName } from './name';
import './users.css';

/** Number of groups that a row shows. */
const GROUPS_MAX = 2;

export const roleOf = (user: User) => (user.guest ? 'guest' : (user.role ?? 'member'));
export const sourceOf = (user: User) =>
  user.guest?.invitedUntil
    ? 'Invitation'
    : user.awaitedIssuer
      ? 'Link pending'
      : user.providerId
        ? 'Single sign-on'
        : 'Local';
export const stateOf = (user: User) => (user.suspendedBy ? 'Suspended' : user.mustLogInBy ? 'Must log in' : 'Active');

export const UserState = ({ user }: { user: User }) => (
  <Status tone={user.suspendedBy ? 'bad' : user.mustLogInBy ? 'warn' : 'good'}>{stateOf(user)}</Status>
);

export function lastSeen({ activity, suspendedBy }: Person) {
  if (!activity) return null;
  if (activity.deviceCount === 0) return <span class="quiet">No nodes</span>;
  if (!activity.currentlyConnected) return <Time at={activity.lastSeen} />;
  return suspendedBy ? 'No access' : <Status tone="good">Connected</Status>;
}

const seenAt = ({ activity }: Person) =>
  !activity?.deviceCount ? 0 : activity.currentlyConnected ? Number.MAX_SAFE_INTEGER : Date.parse(activity.lastSeen);

export const groupChips = (names: string[]) =>
  names.map((name) => <Chip key={name} text={name} href={groupLink(name)} />);

const COLUMNS = {
  User: {
    key: userName,
    cell: (user: Person) => (
      <>
        <a href={userLink(user)}>{userName(user)}</a> <span class="quiet">{secondName(user)}</span>
      </>
    ),
  },
  Role: { key: roleOf, cell: roleOf },
  Groups: {
    key: (user: Person) => user.allGroups.join(),
    cell: ({ allGroups }: Person) => [
      groupChips(allGroups.slice(0, GROUPS_MAX)),
      allGroups.length > GROUPS_MAX && <span class="quiet">+{allGroups.length - GROUPS_MAX}</span>,
    ],
  },
  Nodes: { key: (user: Person) => user.activity?.deviceCount ?? 0, cell: (user: Person) => user.activity?.deviceCount },
  'Last seen': { key: seenAt, cell: lastSeen },
  Source: { key: sourceOf, cell: sourceOf },
  State: { key: stateOf, cell: (user: Person) => <UserState user={user} /> },
};

interface TableProps {
  users: Person[];
  empty: ComponentChildren;
  /** Returns the checkbox of a user, if users can be selected. */
  checkbox?: (user: Person) => ComponentChildren;
}

export const UserTable = ({ users, empty, checkbox }: TableProps) => (
  <div class="compact">
    <Table
      rows={users}
      columns={{ ...COLUMNS, User: { ...COLUMNS.User, cell: (user) => [checkbox?.(user), COLUMNS.User.cell(user)] } }}
      id={(credential) => credential.id}
      order={{ column: 'User' }}
      actions={(user) => <Menu label={`Actions for ${userName(user)}`} items={userActions(user)} />}
      empty={empty}
    />
  </div>
);
