// Changes of users.

import {
  Ban,
  CalendarClock,
  Link,
  Mail,
  Pencil,
  RotateCcw,
  ShieldCheck,
  Trash2,
  Unlink,
  UserMinus,
} from 'lucide-preact';
import { ApiError, path } from '../api';
import { type Values, dialogItem, showWarnings } from '../form';
import { Entities, canSeeCreators } from '../keys/lineage';
import { offerTakeOver } from '../keys/take_over';
import { can, change, live } from '../live';
import { findMachines } from '../machines/list';
import { useRedraw } from '../redraw';
import { route } from '../route';
import { count } from '../text';
import type { User } from '../types';
import { deleteWithNodes } from './deletion';
import { inviteGuest, setEndDate } from './guests';
import { invite } from './invite';
import { canLink, cancelLink, linkAccount } from './link';
import type { Person } from './list';
import { userName } from './name';
import { createdBy, offboard } from './offboard';

const ROLES = {
  member: 'sees only their own nodes',
  auditor: 'reads everything',
  'billing-admin': 'reads everything',
  'it-admin': 'manages users and nodes',
  'network-admin': 'manages the policy, DNS and routes',
  admin: 'manages everything',
  owner: 'manages everything, and appoints owners',
};

const canGrant = (role: string) => live.session?.grantableRoles.includes(role);

export function userActions(user: Person) {
  const invitation = user.guest
    ? can('users') && dialogItem('Invite again', () => inviteGuest(user), { icon: Mail })
    : can('auth_keys') && !user.suspendedBy && dialogItem('Invite', () => invite(user), { icon: Mail });
  if (!canGrant(user.role ?? 'member')) return [invitation];
  return [
    invitation,
    !user.guest && !user.provider && !user.nameIsLocked && dialogItem('Rename', () => rename(user), { icon: Pencil }),
    !user.guest && !user.roleIsManaged && dialogItem('Set role', () => setRole(user), { icon: ShieldCheck }),
    dialogItem('Set end date', () => setEndDate(user), { icon: CalendarClock }),
    !user.guest && canLink() && dialogItem('Link account', () => linkAccount(user), { icon: Link }),
    can('all') && !!user.awaitedIssuer && dialogItem('Cancel pending link', () => cancelLink(user), { icon: Unlink }),
    user.suspendedBy?.includes('admin')
      ? dialogItem('Restore', () => restore(user), { icon: RotateCcw })
      : dialogItem('Suspend', () => suspend(user), { icon: Ban, isDestructive: true }),
    canSeeCreators() && dialogItem('Off-board', () => offboard(user), { icon: UserMinus, isDestructive: true }),
    user.id !== live.session?.user?.id &&
      (user.activity?.deviceCount === 0 || (user.activity && can('devices:core'))) &&
      dialogItem('Delete', () => remove(user), { icon: Trash2, isDestructive: true }),
  ];
}

const showSideEffects = ({ warnings }: { warnings?: string[] }) =>
  showWarnings('The change has side effects', warnings);
const changeUser = async (request: string) => showSideEffects(await change(request));

const rename = ({ id, name }: User) => ({
  title: `Rename ${name}`,
  isEdit: true,
  fields: [{ name: 'newName', label: 'Name', value: name }],
  action: ({ newName }: Values) => changeUser(path`POST /v1/user/${id}/rename/${newName}`),
});

function setRole(user: User) {
  const options = Object.entries(ROLES)
    .filter(([one]) => canGrant(one))
    .map(([one, text]): [string, string] => [one, `${one}: ${text}`]);
  return {
    title: `Role for ${userName(user)}`,
    isEdit: true,
    fields: [{ name: 'role', label: 'Role', value: user.role ?? 'member', options }],
    action: async (values: Values) => offerTakeOver(await change(path`POST /v1/user/${user.id}/role/${values.role}`)),
  };
}

const suspend = (user: User) => ({
  title: `Suspend ${userName(user)}`,
  content: <Suspension user={user} />,
  action: async () => offerTakeOver(await change(path`POST /v1/user/${user.id}/suspend`)),
});

function Suspension({ user }: { user: User }) {
  useRedraw();
  const created = createdBy(user) ?? [];
  return (
    <>
      <p>
        The user's own nodes stop working until an administrator restores the user. So do the keys, OAuth clients,
        webhooks and join tokens whose secrets the user received. You can take these over in the next step.
        {user.id === live.session?.user?.id && ' This is your own account, so you will lose your access.'}
      </p>
      <p>Tagged nodes and federated identities keep working. To revoke them, off-board the user.</p>
      <Entities title="Created by this user" entities={created} />
    </>
  );
}

const restore = (user: User) => ({
  title: `Restore ${userName(user)}`,
  content: (
    <p>
      {user.suspendedBy!.length > 1
        ? `${user.suspendedBy!.includes('end-date') ? 'The end date' : 'The identity provider'} has also suspended this user. That suspension remains in effect.`
        : "This user's nodes and keys will work again."}
    </p>
  ),
  action: () => change(path`POST /v1/user/${user.id}/restore`),
});

function remove(user: Person) {
  const { id, activity } = user;
  const number = activity?.deviceCount ?? 0;
  return {
    title: `Delete ${userName(user)}`,
    content: (
      <p>
        This also deletes this user's keys{number > 0 && ` and ${count(number, 'node')}`}. The keys cannot be restored.
      </p>
    ),
    async action() {
      const own = number > 0 ? await findMachines({ q: `userid:${id}` }) : [];
      if (own.length > number) throw new ApiError('the user has added another node; reopen this dialog');
      showSideEffects(await deleteWithNodes(id, own));
      if (route().page === 'users' && route().id) location.hash = '#/users';
    },
  };
}
