// Everything that waits for an administrator: logins, machines that need approval, and SSH checks.

import { DialogButton, type Values } from '../form';
import { chips } from '../keys/tables';
import { can, change, isLimited, read } from '../live';
import { approve, remove } from '../machines/actions';
import { METHODS } from '../machines/facts';
import { MachineLink, Owner, System } from '../machines/labels';
import { machineName, readMachine } from '../machines/list';
import type {
  ListPendingLoginsResponse as Pending,
  PendingRegistration as Registration,
  PendingSshLogin as SshLogin,
} from '../openapi';
import { blame, userField } from '../pickers';
import { DeviceApproval, readSettings } from '../settings/machines';
import { server } from '../settings';
import { Table } from '../table';
import type { Machine, User } from '../types';
import { Loaded, Page, Section, Time } from '../ui';
import { readUsers } from '../users/list';

type Login = Registration | SshLogin;

const readPending = () => read<Pending>('/v1/auth');
const readWaiting = () => read<{ nodes: Machine[] }>('/v1/node?waiting=true');

/** Returns the number of logins and machines about which the session can decide. */
export function waitingCount() {
  if (!can('devices:core') || isLimited()) return 0;
  // With single sign-on, users complete these by themselves.
  const { registrations = [], sshLogins = [] } = (!server.hasSso && readPending().data) || {};
  return registrations.length + sshLogins.length + (readWaiting().data?.nodes.length ?? 0);
}

export function Logins() {
  const pending = !isLimited() && readPending();
  const settings = can('feature_settings:read') && readSettings().data;
  return (
    <Page title="Logins" summary="Logins and nodes waiting for an administrator.">
      {pending && (
        <Section title="Pending logins" summary="Nodes that have started a login but have no owner yet.">
          <Loaded from={pending} show={({ registrations }) => <Registrations logins={registrations} />} />
        </Section>
      )}
      <Section title="Nodes that need approval" summary="Nodes that have logged in but have no access yet.">
        <Loaded from={readWaiting()} show={({ nodes }) => <Waiting machines={nodes} />} />
      </Section>
      {pending && (
        <Section title="SSH checks" summary="SSH sessions that need approval under the policy.">
          <Loaded from={pending} show={({ sshLogins }) => <SshLogins logins={sshLogins} />} />
        </Section>
      )}
      {settings && (
        <div class="card">
          <DeviceApproval isOn={settings.devicesApprovalOn} />
        </div>
      )}
    </Page>
  );
}

const newestFirst = <T extends Login>(logins: T[]) =>
  logins.toSorted((a, b) => Date.parse(b.createdAt) - Date.parse(a.createdAt));

const reject = ({ authId }: Login, name: string) => (
  <DialogButton
    kind="destructive"
    about={name}
    dialog={() => ({
      title: `Reject ${name}`,
      isDestructive: true,
      action: () => change('POST /v1/auth/reject', { authId }),
    })}
  >
    Reject
  </DialogButton>
);

function Registrations({ logins }: { logins: Registration[] }) {
  const users = readUsers().data?.users ?? [];
  const columns = {
    'Reported name': (registration: Registration) => [registration.hostname, ' ', chips(registration.requestedTags)],
    System: (registration: Registration) => registration.os,
    'Source address': (registration: Registration) => registration.source,
    ...(can('devices:core') && { Link: (registration: Registration) => <code>…/{registration.authId}</code> }),
    Started: (registration: Registration) => <Time at={registration.createdAt} />,
  };
  const actions = (registration: Registration) => (
    <>
      <DialogButton about={registration.hostname} dialog={() => register(registration, users)}>
        Register
      </DialogButton>{' '}
      {reject(registration, registration.hostname)}
    </>
  );
  return (
    <Table
      rows={newestFirst(logins)}
      columns={columns}
      id={(registration) => registration.authId ?? undefined}
      actions={can('devices:core') ? actions : undefined}
      empty="No pending logins."
    />
  );
}

const register = ({ authId, hostname, requestedTags }: Registration, users: User[]) => ({
  title: `Register ${hostname}`,
  content: (
    <p>
      Any host can start a login under any name. Continue only if the owner's login link ends in <code>{authId}</code>.
      {requestedTags.length > 0 && ` It requests tags: ${requestedTags.join(', ')}.`}
    </p>
  ),
  fields: [userField(users, 'Owner of the node. Type to search.')],
  action: ({ user }: Values) =>
    change('POST /v1/auth/register', { authId, user }).catch(blame(({ message }) => /user/.test(message) && 'user')),
});

function Waiting({ machines }: { machines: Machine[] }) {
  const columns = {
    Node: (machine: Machine) => <MachineLink machine={machine} />,
    Owner: (machine: Machine) => <Owner machine={machine} />,
    System: (machine: Machine) => <System machine={readMachine(machine.id).data ?? machine} />,
    'Host name': (machine: Machine) => machine.name,
    'Registered with': (machine: Machine) =>
      machine.preAuthKey ? <code>{machine.preAuthKey.key}</code> : METHODS[machine.registerMethod],
    Created: (machine: Machine) => <Time at={machine.createdAt} />,
  };
  const actions = (machine: Machine) => (
    <>
      <DialogButton about={machine.givenName} dialog={() => approve([machine])}>
        Approve
      </DialogButton>{' '}
      <DialogButton kind="destructive" about={machine.givenName} dialog={() => remove([machine])}>
        Remove
      </DialogButton>
    </>
  );
  return (
    <Table
      rows={machines}
      columns={columns}
      id={(credential) => credential.id}
      actions={can('devices:core') && !isLimited() ? actions : undefined}
      empty="No nodes need approval."
    />
  );
}

function SshLogins({ logins }: { logins: SshLogin[] }) {
  const name = (login: SshLogin) =>
    `${machineName(login.srcNodeId)} to ${machineName(login.dstNodeId)} ${login.localUser ? `as ${login.localUser}` : '(web client)'}`;
  const allow = (login: SshLogin) => ({
    title: `Approve ${name(login)}`,
    action: () => change('POST /v1/auth/approve', { authId: login.authId }),
  });
  const actions = (login: SshLogin) => (
    <>
      <DialogButton about={name(login)} dialog={() => allow(login)}>
        Approve
      </DialogButton>{' '}
      {reject(login, name(login))}
    </>
  );
  return (
    <Table
      rows={newestFirst(logins)}
      columns={{ Login: name, Started: (login) => <Time at={login.createdAt} /> }}
      id={(registration) => registration.authId ?? undefined}
      actions={can('devices:core') ? actions : undefined}
      empty="No pending SSH checks."
    />
  );
}
