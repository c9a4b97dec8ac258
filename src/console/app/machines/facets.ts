// Choices of the filter menus, and their words in a query. Pure.

import type { NodeFacets } from '../openapi';
import { compareNames } from '../text';
import { systemName } from './versions';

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
export function facetsOf({ states, users, tags, systems, versions }: NodeFacets): Facet[] {
  const fixed = (title: string, key: string, labels: Record<string, string>) => {
    const choices = Object.entries(labels).map(([value, label]) => ({ value, label, count: states[value] ?? 0 }));
    return { title, key, choices: choices.filter((choice) => choice.count > 0) };
  };
  const found = (title: string, key: string, counts: Record<string, number>, labelOf = (value: string) => value) => {
    const choices = Object.entries(counts).map(([value, count]) => ({
      value: value.toLowerCase().replace(`${key}:`, ''),
      label: labelOf(value),
      count,
    }));
    return { title, key, choices: choices.sort((a, b) => compareNames(a.label, b.label)) };
  };
  return [
    fixed('Status', 'is', STATES),
    found('User', 'user', users),
    found('Tag', 'tag', tags),
    found('System', 'os', systems, systemName),
    found('Version', 'version', versions),
    fixed('Feature', 'has', FEATURES),
  ];
}

/** Returns a query in which the days of `lastseen` begin in the browser's time zone. */
export const withLocalDays = (query: string) =>
  query.replace(/(?<=lastseen:\S*[<>])\d{4}-\d\d-\d\d(?![^,\s])/gi, (day) => new Date(`${day}T00:00`).toJSON() ?? day);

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
