// Groups, rules and tests that the text of a policy contains. Pure.

import type { Node } from 'jsonc-parser';
import { commentOf, find, isYaml, items, lineCounter, members, parse, source, strings } from './hujson';

export interface Group {
  name: string;
  members: string[];
  line: number;
  comment: string;
}

export interface Rule {
  section: 'acls' | 'grants' | 'ssh';
  /** Position in the section. */
  index: number;
  line: number;
  /** The rule on one line. */
  text: string;
  comment: string;
  src: string[];
  node: Node;
}

export function summarize(text: string) {
  const { root, isWellFormed } = parse(text);
  const lineOf = lineCounter(text);
  const groups = members(find(root, 'groups')).map(([name, node]): Group => ({
    name,
    members: strings(node),
    line: lineOf(node.parent!.offset),
    comment: commentOf(text, node),
  }));
  return {
    isWellFormed,
    groups,
    rules: (['acls', 'grants', 'ssh'] as const).flatMap((section) => rulesOf(text, root, section)),
    /** True if the policy has neither `acls` nor `grants`. */
    allowsAll: isWellFormed && ['acls', 'grants'].every((section) => find(root, section)?.type !== 'array'),
    hasTests: isYaml(text)
      ? /^(ssh)?tests:\s*(#.*\s*)*(-|\[\s*\{)/im.test(text)
      : ['tests', 'sshTests'].some((section) => items(find(root, section)).length > 0),
  };
}

export type PolicySummary = ReturnType<typeof summarize>;

function rulesOf(text: string, root: Node | undefined, section: Rule['section']) {
  const lineOf = lineCounter(text);
  return items(find(root, section)).map((node, index): Rule => ({
    section,
    index,
    node,
    line: lineOf(node.offset),
    text: source(node),
    comment: commentOf(text, node),
    src: strings(find(node, 'src') ?? find(node, 'users')),
  }));
}
