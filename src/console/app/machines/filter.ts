// Search for machines. All words of a query must match; `-` before a word excludes. Pure.

import { now } from '../clock';
import { hasPassed } from '../text';
import type { Machine } from '../types';
import { versionOf } from './versions';

/** Returns `undefined` if the answer depends on details that have not arrived. */
type Test = (machine: Machine) => boolean | undefined;

/** Time before the expiry of a key from which the console warns. */
const EXPIRY_WARNING_MS = 14 * 86_400_000;

export const isExitRoute = (route: string) => route.endsWith('/0');

/** Returns the user of a machine without tags. */
export const ownerOf = (machine: Machine) => (machine.tags.length > 0 ? null : machine.user);

/** Returns the reason for which the user of a machine is suspended. */
export const suspensionOf = (machine: Machine) => ownerOf(machine)?.suspensionReason;

export const serialNumbersOf = ({ device }: Machine) => device?.postureIdentity?.serialNumbers ?? [];

export const waitingRoutes = (machine: Machine) =>
  machine.availableRoutes.filter((route) => !machine.approvedRoutes.includes(route));

export const expiresSoon = ({ expiry }: Machine) => !hasPassed(expiry) && hasPassed(expiry, now() + EXPIRY_WARNING_MS);

/** Returns true if other machines refuse this one, whatever the policy says. */
export const isBlocked = (machine: Machine) =>
  !!(suspensionOf(machine) || machine.awaitsApproval || hasPassed(machine.expiry) || machine.device?.tailnetLockError);

export const isConnected = (machine: Machine) => machine.online && !isBlocked(machine);

const STATES: Record<string, Test> = {
  connected: isConnected,
  disconnected: (machine) => !isConnected(machine),
  expiring: expiresSoon,
  'locked-out': (machine) => machine.device && !!machine.device.tailnetLockError,
  outdated: (machine) => !!machine.recommendedVersion,
  suspended: (machine) => !!suspensionOf(machine),
  expired: (machine) => hasPassed(machine.expiry),
  'needs-approval': (machine) => !!machine.awaitsApproval,
  tagged: (machine) => machine.tags.length > 0,
  ephemeral: (machine) => machine.device?.isEphemeral,
  ssh: (machine) => machine.device?.sshEnabled,
  'expiry-disabled': (machine) => machine.expiry === null,
  subnet: (machine) => machine.availableRoutes.some((route) => !isExitRoute(route)),
  'exit-node': (machine) => machine.availableRoutes.some(isExitRoute),
  'unapproved-routes': (machine) => waitingRoutes(machine).length > 0,
};

const KEYS: Record<string, (value: string) => Test> = {
  is: state,
  has: state,
  property: state,
  disabled: (value) => (value === 'any' ? isBlocked : state(value)),
  lastseen: lastSeen,
  managedby: (value) => (machine) => isManagedBy(machine, value),
  user: (value) => (machine) => isManagedBy(machine, value),
  tag: (value) => (machine) => isManagedBy(machine, `tag:${value}`),
  os: (value) => (machine) => machine.device && machine.device.os.toLowerCase() === value,
  version: (value) => (machine) => machine.device && `${versionOf(machine)}.`.startsWith(value.replace(/\.?$/, '.')),
};

/** Returns the test for a query. Throws an error that names an invalid word. */
export function parseFilter(query: string): Test {
  const tests = query.toLowerCase().split(/\s+/).filter(Boolean).map(parseWord);
  return (machine) => tests.every((test) => test(machine));
}

function parseWord(word: string): Test {
  const [, minus, rest] = /^(-(?=.))?(.*)$/.exec(word)!;
  const [, key, values] = /^([a-z]+):(.*)$/.exec(rest) ?? [];
  const isKey = key !== undefined && Object.hasOwn(KEYS, key);
  const tests = isKey ? values.split(',').map(KEYS[key]) : rest.split(',').filter(Boolean).map(hasText);
  return (machine) => (minus ? tests.every((test) => test(machine) === false) : tests.some((test) => test(machine)));
}

/** All DNS names end in the same domain, so a part of it must not find every machine. */
const hasDnsName = ({ device }: Machine, text: string) =>
  !!device?.name && `${device.name}.`.toLowerCase().startsWith(text);

const hasText =
  (text: string): Test =>
  (machine) =>
    searchText(machine).includes(text) || hasDnsName(machine, text) || (machine.device && false);

function state(name: string): Test {
  if (Object.hasOwn(STATES, name)) return STATES[name];
  throw new Error(`unknown state "${name}": use one of ${Object.keys(STATES).join(', ')}`);
}

/** Returns the time at which a machine was last connected, in milliseconds. */
export const seenAt = ({ lastSeen }: Machine) => (lastSeen ? Date.parse(lastSeen) : now());

function lastSeen(value: string): Test {
  if (value === 'connected' || value === 'disconnected') return STATES[value];
  const time = /^[<>]\d{4}-\d\d-\d\d$/.test(value) ? Date.parse(`${value.slice(1)}T00:00`) : NaN;
  if (isNaN(time))
    throw new Error(`invalid lastseen "${value}": use connected, disconnected, <2026-01-31 or >2026-01-31`);
  return (machine) => seenAt(machine) < time === value.startsWith('<');
}

/** Returns true if a machine has a tag, or belongs to a user who is named as in a policy. `name` is in lower case. */
export function isManagedBy(machine: Machine, name: string) {
  const owner = ownerOf(machine);
  const names = owner ? [owner.name, `${owner.name}@`, owner.email] : machine.tags;
  return names.some((one) => one && one.toLowerCase() === name);
}

const searchTexts = new WeakMap<Machine, string>();

function searchText(machine: Machine) {
  let text = searchTexts.get(machine);
  if (text === undefined) {
    const [owner, { device }] = [ownerOf(machine), machine];
    const names = [
      machine.givenName,
      machine.name,
      owner?.name,
      owner?.displayName,
      owner?.email,
      device?.os,
      device?.clientVersion,
    ];
    text = [...names, ...machine.tags, ...machine.ipAddresses, ...machine.availableRoutes, ...serialNumbersOf(machine)]
      .join(' ')
      .toLowerCase();
    searchTexts.set(machine, text);
  }
  return text;
}
