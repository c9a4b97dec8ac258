// Entries of the list of who can reach whom, in words. Pure.

import type { AccessEntry, AccessList, Machine } from '../types';

export const serviceName = (service: string) => (service === '*' ? 'all' : service);

/** Returns the conditions of an entry on the postures of its sources and on the owners of its pairs. */
export function conditionsOf(list: AccessList, entry: AccessEntry, machines: Machine[]) {
  const posture = entry.postures.length > 0 && `only nodes that meet ${entry.postures.join(' or ')}`;
  return [posture, ownersNote(list, entry, machines)].filter(Boolean).join('; ');
}

/** Returns the condition on the owners of an entry's pairs; nothing if it excludes no pair. */
export function ownersNote(list: AccessList, { owners, src, dst }: AccessEntry, machines: Machine[]) {
  if (owners !== 'other') return owners === 'same' ? 'only nodes of the same user' : '';
  // A tagged machine belongs to no user.
  const [sources, destinations] = [src, dst].map(({ selector, hosts }) => {
    const ids = new Set(selector.startsWith('tag:') ? [] : list.hosts[hosts].nodes);
    if (machines.length === 0) return new Set(ids.size > 0 ? ['unknown'] : []);
    return new Set(
      machines
        .filter((machine) => ids.has(machine.id) && machine.tags.length === 0)
        .map((machine) => machine.user?.name),
    );
  });
  return [...sources].some((user) => destinations.has(user)) ? 'except nodes of the same user' : '';
}
