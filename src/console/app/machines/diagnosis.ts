// Conditions for a machine to connect, apart from the policy. Pure.

import { now } from '../clock';
import { duration, hasPassed } from '../text';
import type { Machine } from '../types';
import { userName } from '../users/name';
import { expiresSoon, ownerOf } from './filter';

export interface Check {
  name: 'Owner' | 'Key' | 'Approval' | 'Tailnet Lock' | 'Client';
  /** `bad` keeps the machine from connecting. */
  tone: 'good' | 'warn' | 'bad' | 'plain';
  state: string;
  /** Cause and remedy. Commands are between backticks. */
  problem?: [string, string];
}

const distance = (time: string) => duration(Math.abs(Date.parse(time) - now()));

/** Returns the checks in the order in which their problems must be solved. */
export const diagnose = (machine: Machine): Check[] => [
  { name: 'Owner', ...owner(machine) },
  { name: 'Key', ...key(machine) },
  { name: 'Approval', ...approval(machine) },
  { name: 'Tailnet Lock', ...lock(machine) },
  { name: 'Client', ...client(machine) },
];

type Result = Omit<Check, 'name'>;

const failed = (tone: Check['tone'], state: string, cause: string, remedy: string): Result => ({
  tone,
  state,
  problem: [cause, remedy],
});

function owner(machine: Machine): Result {
  const user = ownerOf(machine);
  if (user?.suspensionReason) {
    const remedy = `All nodes owned by this user are blocked because ${user.suspensionReason}.`;
    return failed('bad', 'Suspended', `Its user ${userName(user)} is suspended.`, remedy);
  }
  if (!user?.mustLogInBy) return { tone: 'good', state: user ? 'Active' : 'Tagged' };
  const remedy = `Without a new login, access ends in ${distance(user.mustLogInBy)}.`;
  return failed('warn', 'Must log in', `Its user ${userName(user)} must log in again.`, remedy);
}

function key(machine: Machine): Result {
  const { expiry } = machine;
  if (!expiry) return { tone: 'good', state: 'Never expires' };
  const remedy = 'Log in again on the node, in the app or with `tailscale up --force-reauth`.';
  if (hasPassed(expiry)) return failed('bad', 'Expired', `Its key expired ${distance(expiry)} ago.`, remedy);
  const state = `Expires in ${distance(expiry)}`;
  return expiresSoon(machine)
    ? failed('warn', state, `Its key expires in ${distance(expiry)}.`, remedy)
    : { tone: 'good', state };
}

const approval = ({ awaitsApproval }: Machine): Result =>
  awaitsApproval
    ? failed('bad', 'Waiting', 'It is waiting for approval.', 'It has no access until an administrator approves it.')
    : { tone: 'good', state: 'Approved' };

function lock({ device, nodeKey }: Machine): Result {
  if (!device) return { tone: 'plain', state: 'Unknown' };
  if (!device.tailnetLockError) return { tone: 'good', state: 'Not locked out' };
  const remedy = `On a signing node, run \`tailscale lock sign ${nodeKey}\`.`;
  return failed('bad', 'Locked out', `It is locked out by Tailnet Lock: ${device.tailnetLockError}.`, remedy);
}

function client({ online, lastSeen, multipleConnections, approvedRoutes, device }: Machine): Result {
  if (!online) {
    const cause =
      !lastSeen || lastSeen.startsWith('0001')
        ? 'It has never connected.'
        : `It is offline, and was last seen ${distance(lastSeen)} ago.`;
    return failed(
      'plain',
      'Offline',
      cause,
      'Check that the node is powered on, has a network connection, and is running Tailscale.',
    );
  }
  if (multipleConnections) {
    const remedy = 'Its state was copied to another node. Delete the state on the copy, and log in there again.';
    return failed('warn', 'Duplicate', 'Several clients use its keys.', remedy);
  }
  if (!device?.blocksIncomingConnections) return { tone: 'good', state: 'Online' };
  const remedy = 'Allow them in the app, or with `tailscale set --shields-up=false`.';
  const effect = approvedRoutes.length ? ', so no other node can use its routes' : '';
  return failed('warn', 'Shields up', `It blocks incoming connections${effect}.`, remedy);
}
