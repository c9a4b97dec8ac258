// Selection from the list of who can reach whom. Pure.

import { isManagedBy } from '../machines/filter';
import type { AccessEntry, AccessList, Machine } from '../types';

/** Returns the entries from or to a machine, user, tag or selector of the policy; all for an empty name. */
export function entriesOf(list: AccessList, name: string, machines: Machine[]): AccessEntry[] {
  if (!name) return list.entries;
  const lower = name.toLowerCase();
  const named = machines.filter(
    (it) => it.givenName === lower || it.ipAddresses.includes(lower) || isManagedBy(it, lower),
  );
  const ends = list.entries.flatMap((entry) => [entry.src, entry.dst]).filter((end) => end.selector === name);
  const numbers = new Set(named.length > 0 ? [] : ends.map((end) => end.hosts));
  const ids = new Set([...named.map((it) => it.id), ...[...numbers].flatMap((number) => list.hosts[number].nodes)]);
  const has = list.hosts.map((hosts, number) => numbers.has(number) || hosts.nodes.some((id) => ids.has(id)));
  return list.entries.filter((entry) => has[entry.src.hosts] || has[entry.dst.hosts]);
}

/** Returns true if an entry allows a port with any protocol. */
export const hasPort = (entry: AccessEntry, port: number) =>
  entry.services.some((service) => {
    const [found, first = 0, last = first || 65_535] =
      /^(?:tcp:|udp:|sctp:)?(?:\*|(\d+)(?:-(\d+))?)$/.exec(service) ?? [];
    return found ? Number(first) <= port && port <= Number(last) : port === 22 && service.startsWith('ssh:');
  });
