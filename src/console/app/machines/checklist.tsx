// First steps on a young tailnet.

import { Circle, CircleCheck } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { DialogButton } from '../form';
import { can, canEditPolicy, live, read } from '../live';
import { redraw } from '../redraw';
import { server } from '../settings';
import { setUpProvider } from '../settings/sso_provider';
import { some } from '../text';
import type { AuditPage, Machine } from '../types';
import { Button, Icon } from '../ui';
import { createUser } from '../users/create';
import { readUsers } from '../users/list';
import { userName } from '../users/name';
import { openAddDevice } from './add';
import { readHasPolicy } from './choices';

/** Number of machines up to which a tailnet is young. */
const MACHINES_MAX = 5;
const HIDDEN = 'hydrascale.checklist-hidden';

interface Step {
  title: string;
  text: string;
  /** Undefined until the response has arrived. */
  isDone?: boolean;
  action: ComponentChildren;
}

export function Checklist({ machines }: { machines: Machine[] }) {
  if (machines.length > MACHINES_MAX || !can('devices:core') || localStorage.getItem(HIDDEN)) return null;
  const steps = [
    can('feature_settings:read') && ssoStep(),
    can('users') && userStep(),
    ...deviceSteps(machines),
    ...laterSteps(),
  ].filter((step) => !!step);
  const done = steps.filter((step) => step.isDone).length;
  if (done === steps.length) return null;
  if (steps.some((step) => step.isDone === undefined)) return <div class="checklist-pending" />;
  const hide = () => (localStorage.setItem(HIDDEN, 'true'), redraw());
  return (
    <section class="card checklist">
      <div class="heading">
        <h2>Set up your tailnet</h2>
        <span class="quiet">
          {done} of {steps.length} done
        </span>
        <Button kind="ghost" label="Hide the checklist" onClick={hide}>
          Hide
        </Button>
      </div>
      <ol>
        {steps.map(({ title, text, isDone, action }) => (
          <li key={title} class={isDone ? 'done' : undefined}>
            <span role="img" aria-label={isDone ? 'Done' : 'To do'}>
              <Icon of={isDone ? CircleCheck : Circle} />
            </span>
            <strong>{title}</strong>
            <span class="quiet">{text}</span>
            {!isDone && action}
          </li>
        ))}
      </ol>
    </section>
  );
}

function ssoStep(): Step {
  return {
    title: 'Set up single sign-on',
    text: live.session?.tailnet
      ? 'A server operator chooses who can log in.'
      : 'If you have an identity provider, start here. Users are created when they first log in.',
    isDone: server.hasSso,
    action: !live.session?.tailnet && <DialogButton dialog={setUpProvider}>Connect provider</DialogButton>,
  };
}

function userStep(): Step {
  const names = readUsers().data?.users.map(userName);
  return {
    title: 'Create a user',
    text: names?.length ? some(names, 3) : 'Each node belongs to a user or has tags.',
    isDone: names && names.length > 0,
    action: <DialogButton dialog={createUser}>Create user</DialogButton>,
  };
}

function deviceSteps(machines: Machine[]): Step[] {
  const [first, second] = machines.toSorted((a, b) => Number(a.id) - Number(b.id));
  const joined = (machine?: Machine) => machine && `${machine.givenName} has joined.`;
  return [
    {
      title: 'Connect a node',
      text: joined(first) ?? 'Waiting for the first node. Connect it with the official Tailscale client.',
      isDone: !!first,
      action: <Button onClick={openAddDevice}>Add first node</Button>,
    },
    {
      title: 'Connect a second node',
      text: joined(second) ?? 'The two nodes can then reach each other by name, from any network.',
      isDone: !!second,
      action: first && <Button onClick={openAddDevice}>Add second node</Button>,
    },
  ];
}

function laterSteps(): (Step | false)[] {
  const open = (href: string, text: string) => (
    <a class="button" href={href}>
      {text}
    </a>
  );
  const readBackups = () => read<AuditPage>('/v1/audit?action=cluster.backup&result=requested&limit=1').data;
  const backups = can('cluster:read') && can('logs:configuration:read') && readBackups();
  return [
    canEditPolicy() && {
      title: 'Write a policy',
      text: 'Without a policy, every node can reach every other one.',
      isDone: readHasPolicy().data,
      action: open('#/policy', 'Write policy'),
    },
    backups !== false && {
      title: 'Make a backup',
      text: 'Replicas protect against server failures. Backups also protect against mistakes.',
      isDone: backups && backups.records.length > 0,
      action: open('#/cluster', 'Open backups'),
    },
  ];
}
