// Everything that waits for an administrator: logins, machines that need approval, and SSH checks.

import { Fragment, h } from '../dom';
import { DialogButton, type Values } from '../form';
import { can, change, read } from '../live';
import { approve, remove } from '../machines/actions';
import { managedBy } from '../machines/details';
import { machineName, readMachines } from '../machines/list';
import type { Machine } from '../types';
import { Loaded, Section, Table, Time } from '../ui';

interface Login {
  /** Null if the session cannot decide. */
  authId: string | null;
  createdAt: string;
}

interface Registration extends Login {
  hostname: string;
  os: string;
  requestedTags: string[];
}

interface SshLogin extends Login {
  srcNodeId: string;
  dstNodeId: string;
  localUser: string;
}

interface Pending {
  registrations: Registration[];
  sshLogins: SshLogin[];
}

export function Logins() {
  const pending = read<Pending>('/v1/auth');
  return (
    <>
      <Section title="Pending logins">
        <Loaded from={pending} show={({ registrations }) => <Registrations logins={registrations} />} />
      </Section>
      <Section title="Machines that need approval">
        <Loaded from={readMachines()} show={(all) => <Waiting machines={all.filter((it) => it.awaitsApproval)} />} />
      </Section>
      <Section title="SSH checks">
        <Loaded from={pending} show={({ sshLogins }) => <SshLogins logins={sshLogins} />} />
      </Section>
    </>
  );
}

const newestFirst = <T extends Login>(logins: T[]) =>
  logins.toSorted((a, b) => Date.parse(b.createdAt) - Date.parse(a.createdAt));

const reject = ({ authId }: Login, name: string) => (
  <DialogButton
    about={name}
    dialog={() => ({ title: `Reject ${name}`, action: () => change('POST /v1/auth/reject', { authId }) })}
  >
    Reject
  </DialogButton>
);

function Registrations({ logins }: { logins: Registration[] }) {
  const columns = {
    'Reported name': (it: Registration) => [it.hostname, <small>{[it.os, ...it.requestedTags].join(', ')}</small>],
    Started: (it: Registration) => <Time at={it.createdAt} />,
    ...(can('devices:core') && {
      Link: (it: Registration) => <code>…/{it.authId}</code>,
      Actions: (it: Registration) => (
        <div class="buttons">
          <DialogButton about={it.hostname} dialog={() => register(it)}>
            Register
          </DialogButton>
          {reject(it, it.hostname)}
        </div>
      ),
    }),
  };
  return (
    <Table
      rows={newestFirst(logins)}
      columns={columns}
      id={(it) => it.authId ?? undefined}
      empty="No login is waiting."
    />
  );
}

const register = ({ authId, hostname, requestedTags }: Registration) => ({
  title: `Register ${hostname}`,
  content: (
    <p>
      Any host can start a login under any name. Continue only if the link that the owner has got ends in{' '}
      <code>{authId}</code>.{requestedTags.length > 0 && ` It requests tags: ${requestedTags.join(', ')}.`}
    </p>
  ),
  fields: [{ name: 'user', label: 'User', hint: 'Name of the owner.' }],
  action: ({ user }: Values) => change('POST /v1/auth/register', { authId, user: user.trim() }),
});

function Waiting({ machines }: { machines: Machine[] }) {
  const columns = {
    Machine: (it: Machine) => <a href={`#/machines/${it.id}`}>{it.givenName}</a>,
    'Managed by': managedBy,
    Created: (it: Machine) => <Time at={it.createdAt} />,
    ...(can('devices:core') && {
      Actions: (it: Machine) => (
        <div class="buttons">
          <DialogButton about={it.givenName} dialog={() => approve([it])}>
            Approve
          </DialogButton>
          <DialogButton about={it.givenName} dialog={() => remove([it])}>
            Remove
          </DialogButton>
        </div>
      ),
    }),
  };
  return <Table rows={machines} columns={columns} id={(it) => it.id} empty="No machine is waiting." />;
}

function SshLogins({ logins }: { logins: SshLogin[] }) {
  const name = (it: SshLogin) =>
    `${machineName(it.srcNodeId)} to ${machineName(it.dstNodeId)} ${it.localUser ? `as ${it.localUser}` : '(web client)'}`;
  const allow = (it: SshLogin, title: string) => ({
    title,
    action: () => change('POST /v1/auth/approve', { authId: it.authId }),
  });
  const columns = {
    Login: name,
    Started: (it: SshLogin) => <Time at={it.createdAt} />,
    ...(can('devices:core') && {
      Actions: (it: SshLogin) => (
        <div class="buttons">
          <DialogButton about={name(it)} dialog={() => allow(it, `Approve ${name(it)}`)}>
            Approve
          </DialogButton>
          {reject(it, name(it))}
        </div>
      ),
    }),
  };
  return (
    <Table
      rows={newestFirst(logins)}
      columns={columns}
      id={(it) => it.authId ?? undefined}
      empty="No check is waiting."
    />
  );
}
