// Page of one user.

import { AccessOverTime } from '../access/history';
import { AccessReport } from '../access/report';
import { Connections } from '../archive/connections';
import { History } from '../audit/history';
import { ApiKeyTable, AuthKeyTable } from '../keys/tables';
import { EntityTable } from '../keys/lineage';
import { type AuthKey, readApiKeys, readAuthKeys } from '../keys/list';
import { can } from '../live';
import { actionItems } from '../machines/actions';
import { Labels, LastSeen, MachineLink, System } from '../machines/labels';
import { readFound } from '../machines/list';
import { Menu } from '../menu';
import { link } from '../route';
import { Table } from '../table';
import type { Machine } from '../types';
import { Copyable, Facts, Loaded, Notice, Page, Section, Time } from '../ui';
import { userActions } from './actions';
import type { Person } from './list';
import { userName } from './name';
import { createdBy } from './offboard';
import { UserState, groupChips, lastSeen, roleOf, sourceOf } from './table';

export function UserPage({ user }: { user: Person }) {
  const actions = (
    <Menu label={`Actions for ${userName(user)}`} items={userActions(user)}>
      Actions
    </Menu>
  );
  const summary = [user.displayName, user.email].filter(Boolean).join(' · ');
  return (
    <Page title={userName(user)} summary={summary} back={['Users', '#/users']} actions={actions}>
      {user.suspensionReason && <Notice tone="bad">This user has no access because {user.suspensionReason}.</Notice>}
      {user.mustLogInBy && !user.suspendedBy && (
        <Notice tone="warn">
          This user will be suspended <Time at={user.mustLogInBy} /> unless they log in again.
        </Notice>
      )}
      <Profile user={user} />
      {can('devices:core:read') && <Machines user={user} />}
      {can('auth_keys:read') && <AuthKeys user={user} />}
      <ApiKeys user={user} />
      <Created user={user} />
      <AccessReport title="What this user can reach" query={{ user: `id:${user.id}` }} />
      <AccessOverTime summary="What this user could reach at any time in a period." query={{ user: `id:${user.id}` }} />
      <Connections of={{ user: user.id }} />
      {can('logs:configuration:read') && <History target={`user ${user.id}`} />}
    </Page>
  );
}

function Profile({ user }: { user: Person }) {
  const account = {
    Source: sourceOf(user),
    'ID at the provider': user.providerId,
    ID: <Copyable text={user.id} />,
    Created: <Time at={user.createdAt} />,
    'Last seen': lastSeen(user),
  };
  const access = {
    State: <UserState user={user} />,
    Role: roleOf(user),
    'Invited by': user.guest?.inviter,
    'End date': user.endsAt && <Time at={user.endsAt} />,
    Groups: user.allGroups.length > 0 ? groupChips(user.allGroups) : can('policy_file:read') && 'None',
    Activity: can('logs:configuration:read') && (
      <a href={link('audit', { actor: `user:${user.id}` })}>Changes made by this user</a>
    ),
    Recordings: can('logs:configuration:read') && (
      <a href={link('sessions', { user: `id:${user.id}` })}>Sessions of this user</a>
    ),
  };
  return (
    <div class="columns">
      <Section title="Access">
        <Facts facts={access} />
      </Section>
      <Section title="Account">
        <Facts facts={account} />
      </Section>
    </div>
  );
}

function Machines({ user }: { user: Person }) {
  const columns = {
    Node: (machine: Machine) => [<MachineLink machine={machine} />, ' ', <Labels machine={machine} />],
    Address: (machine: Machine) => machine.ipAddresses[0] && <Copyable text={machine.ipAddresses[0]} />,
    System: (machine: Machine) => <System machine={machine} />,
    'Key expiry': (machine: Machine) => (machine.expiry ? <Time at={machine.expiry} /> : 'Never'),
    'Last seen': (machine: Machine) => <LastSeen machine={machine} />,
  };
  const show = (machines: Machine[]) => (
    <Table
      rows={machines}
      columns={columns}
      id={(credential) => credential.id}
      actions={(machine) => <Menu label={`Actions for ${machine.givenName}`} items={actionItems([machine])} />}
      empty="This user has no nodes."
    />
  );
  const hasSome = !!user.activity?.deviceCount;
  return (
    <Section
      title="Nodes"
      actions={hasSome && <a href={link('nodes', { q: `userid:${user.id}` })}>Manage these nodes</a>}
    >
      <Loaded from={readFound({ q: `userid:${user.id}` })} show={show} />
    </Section>
  );
}

function AuthKeys({ user }: { user: Person }) {
  const created = createdBy(user);
  const ids = new Set(created?.map((entity) => entity.id));
  const hasCreatedKeys = created?.some((entity) => entity.id.startsWith('auth-key:'));
  const show = (keys: AuthKey[]) => (
    <AuthKeyTable
      keys={keys.filter((key) => key.user?.id === user.id || ids.has(`auth-key:${key.id}`))}
      empty={
        created
          ? 'This user has no pre-auth keys.'
          : 'No pre-auth keys belong to this user, but the user may have created keys for others.'
      }
    />
  );
  return (
    <Section title="Pre-auth keys">
      <Loaded from={readAuthKeys(hasCreatedKeys ? undefined : user.id)} show={show} />
    </Section>
  );
}

function Created({ user }: { user: Person }) {
  const created = createdBy(user);
  return created?.length ? (
    <Section title="Created by this user" summary="When you off-board the user, you revoke or hand over each of these.">
      <EntityTable entities={created} />
    </Section>
  ) : null;
}

function ApiKeys({ user }: { user: Person }) {
  const keys = readApiKeys(user.id).data?.filter((key) => key.userId === user.id && key.isValid);
  return keys?.length ? (
    <Section title="API keys and sessions">
      <ApiKeyTable keys={keys} owners={[user]} empty="" />
    </Section>
  ) : null;
}
