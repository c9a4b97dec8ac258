// Access by source and destination. Pure.

import { compareNames } from '../text';
import type { AccessEntry, AccessList } from '../types';
import { within } from './hosts';

type Listed = Pick<AccessList, 'entries' | 'hosts'>;

export interface Cell {
  src: string;
  dst: string;
  entries: AccessEntry[];
}

/** Kinds of selectors, in the order of the rows and columns. Users, hosts and addresses are last. */
const ORDER = ['*', 'autogroup:', 'group:', 'tag:', 'svc:', 'ipset:', ''];

/** Returns each source and each destination once, and the cells by source and destination. */
export function arrange(list: Listed) {
  const { entries } = list;
  const cells = new Map<string, Map<string, Cell>>();
  for (const entry of entries) {
    const [src, dst] = [entry.src.selector, entry.dst.selector];
    const row = cells.get(src) ?? new Map<string, Cell>();
    const cell = row.get(dst) ?? { src, dst, entries: [] };
    cell.entries.push(entry);
    cells.set(src, row.set(dst, cell));
  }
  const rank = (selector: string) => ORDER.findIndex((prefix) => selector.startsWith(prefix));
  const axis = (side: 'src' | 'dst') =>
    [...new Set(entries.map((entry) => entry[side].selector))].sort((a, b) => rank(a) - rank(b) || compareNames(a, b));
  const reached = new Map<number, string[]>();
  for (const [src, row] of cells) {
    for (const entry of row.get('*')?.entries ?? []) {
      const { hosts } = entry.dst;
      if (!reached.has(hosts)) reached.set(hosts, columnsWithin(list, hosts));
      for (const dst of reached.get(hosts)!)
        row.set(dst, { src, dst, entries: [...(row.get(dst)?.entries ?? []), entry] });
    }
  }
  return { sources: axis('src'), destinations: axis('dst'), cells };
}

/** Returns the destinations other than `*` that have hosts, all of which are in the set with this index. */
function columnsWithin({ entries, hosts }: Listed, index: number) {
  const isInside = hosts.map(within(hosts[index]));
  const ends = entries.map((entry) => entry.dst);
  const outside = new Set(['*', ...ends.filter((end) => !isInside[end.hosts]).map((end) => end.selector)]);
  const used = ends.filter((end) => hosts[end.hosts].nodes.length + hosts[end.hosts].networks.length > 0);
  return [...new Set(used.map((end) => end.selector))].filter((selector) => !outside.has(selector));
}

export type Grid = ReturnType<typeof arrange>;

const conditionOf = ({ needsRequest, postures }: AccessEntry) =>
  needsRequest ? ' (on request)' : postures.length > 0 ? ' (posture)' : '';

/** Returns the ports of a cell, each once. SSH users and the values of capabilities are left to the rule. */
export function portsOf({ entries }: Cell) {
  const short = (service: string) => (service === '*' ? 'all' : service.replace(/^(ssh|app):.*/s, '$1'));
  const plain = new Set(entries.filter((entry) => !conditionOf(entry)).flatMap((entry) => entry.services.map(short)));
  const texts = entries.flatMap((entry) =>
    entry.services.map(short).map((port) => (plain.has(port) || plain.has('all') ? port : port + conditionOf(entry))),
  );
  return [...new Set(texts)];
}
