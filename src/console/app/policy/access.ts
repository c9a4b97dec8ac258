// Selection from the list of who can reach whom. Pure.

import { isManagedBy } from '../machines/filter';
import type { AccessEntry, AccessList, Machine } from '../types';

/** Returns the machines with a name, an address, a user or a tag. */
export function machinesNamed(name: string, machines: Machine[]) {
  const lower = name.toLowerCase();
  return machines.filter(
    (machine) => machine.givenName === lower || machine.ipAddresses.includes(lower) || isManagedBy(machine, lower),
  );
}

/** Returns the entries from or to a machine, user, tag or selector of the policy; all for an empty name. */
export function entriesOf(list: AccessList, name: string, machines: Machine[]): AccessEntry[] {
  if (!name) return list.entries;
  const named = machinesNamed(name, machines);
  const ends = list.entries.flatMap((entry) => [entry.src, entry.dst]).filter((end) => end.selector === name);
  const numbers = new Set(named.length > 0 ? [] : ends.map((end) => end.hosts));
  const ids = new Set([
    ...named.map((machine) => machine.id),
    ...[...numbers].flatMap((number) => list.hosts[number].nodes),
  ]);
  const has = list.hosts.map((hosts, number) => numbers.has(number) || hosts.nodes.some((id) => ids.has(id)));
  return list.entries.filter((entry) => has[entry.src.hosts] || has[entry.dst.hosts]);
}

/** Returns true if an entry allows a port with any protocol. */
export const hasPort = (entry: { services: string[] }, port: number) =>
  entry.services.some((service) => {
    const [found, first = 0, last = first || 65_535] =
      /^(?:tcp:|udp:|sctp:)?(?:\*|(\d+)(?:-(\d+))?)$/.exec(service) ?? [];
    return found ? Number(first) <= port && port <= Number(last) : port === 22 && service.startsWith('ssh:');
  });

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
