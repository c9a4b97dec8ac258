// The entries in the text of a policy, with their lines. Pure.

import { type Node, getNodeValue } from 'jsonc-parser';
import { items, lineCounter, members, parse } from '../policy/hujson';

/** Element of a list, or property of an object, in a section of the policy. */
export interface Entry {
  section: string;
  line: number;
  /** Name of the property; empty for an element. */
  name: string;
  value: unknown;
}

export function entriesOf(policy: string): Entry[] {
  const lineOf = lineCounter(policy);
  const entry = (section: string, name: string, node: Node) => ({
    section,
    name,
    line: lineOf(node.offset),
    value: getNodeValue(node),
  });
  return members(parse(policy).root).flatMap(([section, body]) => [
    ...members(body).map(([name, node]) => entry(section, name, node)),
    ...items(body).map((node) => entry(section, '', node)),
  ]);
}

/** The names of sections can have any case. */
export const inSection = (entries: Entry[], section: string) =>
  entries.filter((entry) => entry.section.toLowerCase() === section.toLowerCase());

/** Returns all texts in a value, at any depth. */
export const textsOf = (value: unknown): string[] =>
  typeof value === 'string' ? [value] : Object.values(value ?? {}).flatMap(textsOf);

/** Returns the texts in a property of an entry. */
export const propertyOf = ({ value }: Entry, name: string) =>
  textsOf(Object.entries(value ?? {}).find(([key]) => key.toLowerCase() === name)?.[1]);

export const usesOf = (entries: Entry[], name: string) =>
  entries.filter((entry) => textsOf(entry.value).includes(name));
