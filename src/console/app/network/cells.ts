// Access by source and destination. Pure.

import { compareNames } from '../text';
import type { AccessEntry } from '../types';

export interface Cell {
  src: string;
  dst: string;
  entries: AccessEntry[];
}

/** Kinds of selectors, in the order of the rows and columns. Users, hosts and addresses are last. */
const ORDER = ['*', 'autogroup:', 'group:', 'tag:', 'svc:', 'ipset:', ''];

/** Returns each source and each destination once, and the cells by source and destination. */
export function arrange(entries: AccessEntry[]) {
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
  const destinations = axis('dst');
  // A rule for `*` also reaches the nodes of the other columns.
  const columns = destinations.filter((destination) => /^(tag|group):|@|:(member|tagged|self)$/.test(destination));
  for (const [src, row] of cells) {
    const toAll = row.get('*')?.entries;
    for (const dst of toAll ? columns : [])
      row.set(dst, { src, dst, entries: [...(row.get(dst)?.entries ?? []), ...toAll!] });
  }
  return { sources: axis('src'), destinations, cells };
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
