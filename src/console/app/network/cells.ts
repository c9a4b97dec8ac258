// Access by source and destination. Pure.

import { entriesOf, hasPort, machinesNamed } from '../policy/access';
import type { Rule } from '../policy/summary';
import { compareNames } from '../text';
import type { AccessEntry, AccessList, Machine } from '../types';

/** Access that one rule gives from one selector to another. */
export interface Link {
  src: string;
  dst: string;
  /** Line of the rule; 0 for the default. */
  line: number;
  services: string[];
  /** Missing if the rule connects no machines at present. */
  entry?: AccessEntry;
}

export interface Cell {
  src: string;
  dst: string;
  links: Link[];
}

/** Kinds of selectors, in the order of the rows and columns. Users, hosts and addresses are last. */
const ORDER = ['*', 'autogroup:', 'group:', 'tag:', 'svc:', 'ipset:', ''];

/** Returns the server's entries, and the pairs of the rules that it leaves out because they have no machines. */
export function linksOf(list: AccessList, rules: Pick<Rule, 'line' | 'src' | 'targets'>[]): Link[] {
  const active = list.entries.flatMap(split);
  const key = ({ line, src, dst }: Link) => `${line}\n${src}\n${dst}`;
  const known = new Set(active.map(key));
  const written = rules.flatMap(({ line, src, targets }) =>
    src.flatMap((src) => targets.map((target) => ({ line, src, ...target }))),
  );
  return list.complete ? [...active, ...written.filter((link) => !known.has(key(link)))] : active;
}

/** An entry for SSH has all selectors of its rule in one text. */
function split(entry: AccessEntry): Link[] {
  const { line, services, owners } = entry;
  const [sources, all] = [entry.src, entry.dst].map((end) => end.selector.split(', '));
  const isMixed = all.length > 1 && all.includes('autogroup:self');
  const destinations = all.filter((dst) => !isMixed || (dst === 'autogroup:self') === (owners === 'same'));
  return sources.flatMap((src) => destinations.map((dst) => ({ src, dst, line, services, entry })));
}

/** Returns the links from or to a machine, user or selector that allow a port. An empty filter selects all. */
export function select(links: Link[], list: AccessList, machines: Machine[], name: string, port: string) {
  const entries = new Set(entriesOf(list, name, machines));
  // A part of a name selects by the text, so that the matrix follows the typing.
  const isNamed = (selector: string) =>
    entries.size > 0 ? selector === name : selector.toLowerCase().includes(name.toLowerCase());
  // The entry of an SSH rule has the machines of all its selectors.
  const named = name ? machinesNamed(name, machines) : [];
  const hasEnd = (link: Link, side: 'src' | 'dst') => {
    const [selector, { selector: all, hosts }] = [link[side], link.entry![side]];
    const fits = ({ tags }: Machine) =>
      selector === all ||
      (selector.startsWith('tag:') ? tags.includes(selector) : tags.length === 0 || /^\*|tagged$/.test(selector));
    return named.some((machine) => fits(machine) && list.hosts[hosts].nodes.includes(machine.id));
  };
  const isConcerned = (link: Link) =>
    entries.has(link.entry!) && (named.length === 0 || hasEnd(link, 'src') || hasEnd(link, 'dst'));
  return links
    .filter((link) => !name || isConcerned(link) || isNamed(link.src) || isNamed(link.dst))
    .filter((link) => !port || hasPort(link, Number(port)));
}

/** Returns each source and each destination once, and the cells by source and destination. */
export function arrange(links: Link[]) {
  const cells = new Map<string, Map<string, Cell>>();
  for (const link of links) {
    const { src, dst } = link;
    const row = cells.get(src) ?? new Map<string, Cell>();
    const cell = row.get(dst) ?? { src, dst, links: [] };
    cell.links.push(link);
    cells.set(src, row.set(dst, cell));
  }
  // A rule for `*` also reaches the machines of the other columns.
  const columns = [...new Set(links.map((link) => link.dst))].filter((destination) =>
    /^(tag|group):|@|:(member|tagged|self)$/.test(destination),
  );
  for (const [src, row] of cells) {
    const toAll = row.get('*')?.links;
    for (const dst of toAll ? columns : [])
      row.set(dst, { src, dst, links: [...(row.get(dst)?.links ?? []), ...toAll!] });
  }
  const rank = (selector: string) => ORDER.findIndex((prefix) => selector.startsWith(prefix));
  const axis = (side: 'src' | 'dst') =>
    [...new Set(links.map((link) => link[side]))].sort((a, b) => rank(a) - rank(b) || compareNames(a, b));
  return { sources: axis('src'), destinations: axis('dst'), cells };
}

export type Grid = ReturnType<typeof arrange>;

/** Returns the ports of a cell, each once. SSH users and the values of capabilities are left to the rule. */
export function portsOf({ links }: Cell) {
  const short = (service: string) => (service === '*' ? 'all' : service.replace(/^(ssh|app):.*/s, '$1'));
  const portsIn = (links: Link[]) => new Set(links.flatMap((link) => link.services.map(short)));
  const plain = portsIn(links.filter((link) => !link.entry?.postures.length));
  return [...portsIn(links)].map((port) => (plain.has(port) || plain.has('all') ? port : `${port} (posture)`));
}
