// Choices of the filter menus, and their words in a query. Pure.

import { compareNames } from '../text';
import type { Machine } from '../types';
import { ownerOf, parseFilter } from './filter';
import { systemOf, versionOf } from './versions';

export interface Facet {
  title: string;
  /** Part of a word before the colon. */
  key: string;
  choices: { value: string; label: string; count: number }[];
}

const STATES = {
  connected: 'Connected',
  disconnected: 'Not connected',
  'needs-approval': 'Needs approval',
  suspended: 'User suspended',
  expired: 'Key expired',
  expiring: 'Key expires soon',
  'locked-out': 'Locked out',
  outdated: 'Outdated version',
};

const FEATURES = {
  subnet: 'Subnet router',
  'exit-node': 'Exit node',
  'unapproved-routes': 'Routes to approve',
  ssh: 'SSH',
  ephemeral: 'Ephemeral',
  'expiry-disabled': 'Key never expires',
};

/** Returns the menus with the choices that match at least one machine. */
export function facetsOf(machines: Machine[]): Facet[] {
  const fixed = (title: string, key: string, labels: Record<string, string>) => {
    const countOf = (value: string) => machines.filter(parseFilter(`${key}:${value}`)).length;
    const choices = Object.entries(labels).map(([value, label]) => ({ value, label, count: countOf(value) }));
    return { title, key, choices: choices.filter((choice) => choice.count > 0) };
  };
  const found = (title: string, key: string, labelsOf: (machine: Machine) => string[]) => ({
    title,
    key,
    choices: counted(machines.flatMap(labelsOf), key),
  });
  return [
    fixed('Status', 'is', STATES),
    found('User', 'user', (machine) => [ownerOf(machine)?.name ?? '']),
    found('Tag', 'tag', (machine) => machine.tags),
    found('System', 'os', (machine) => [systemOf(machine)]),
    found('Version', 'version', (machine) => [versionOf(machine)]),
    fixed('Feature', 'has', FEATURES),
  ];
}

function counted(labels: string[], key: string) {
  const counts = new Map<string, number>();
  for (const label of labels) counts.set(label, (counts.get(label) ?? 0) + 1);
  // A query cannot express a value with a space or a comma.
  return [...counts]
    .filter(([label]) => /^[^\s,]+$/.test(label))
    .sort(([a], [b]) => compareNames(a, b))
    .map(([label, count]) => ({ label, count, value: label.toLowerCase().replace(`${key}:`, '') }));
}

const wordsOf = (query: string) => query.split(/\s+/).filter(Boolean);
const hasKey = (word: string, key: string) => word.toLowerCase().startsWith(`${key}:`);

/** Returns the values of the first word with a key. */
export function chosenValues(query: string, key: string) {
  const word = wordsOf(query).find((candidate) => hasKey(candidate, key)) ?? '';
  return word
    .toLowerCase()
    .slice(key.length + 1)
    .split(',')
    .filter(Boolean);
}

/** Adds a value to the first word with a key, or removes it from that word. */
export function toggled(query: string, key: string, value: string) {
  const [words, before] = [wordsOf(query), chosenValues(query, key)];
  const after = before.includes(value) ? before.filter((other) => other !== value) : [...before, value];
  const index = words.findIndex((word) => hasKey(word, key));
  words[index < 0 ? words.length : index] = after.length > 0 ? `${key}:${after.join(',')}` : '';
  return words.filter(Boolean).join(' ');
}
