// Reading and editing of HuJSON. An edit changes only its own part of the text, so comments and layout stay. Pure.

import { type Node, type ParseError, createScanner, getNodeValue, parseTree } from 'jsonc-parser';

/** Keys and indexes that lead to a value. */
export type Path = (string | number)[];

const INDENT = '  ';

/** Returns true if the server reads the text as YAML. */
export const isYaml = (text: string) => /^(\s*#.*\n)*\s*(---|\w+\s*:)/.test(text);

/**
 * Returns the same policy without carriage returns, which the editor and the parser take for line breaks. In HuJSON, one
 * without a line feed does not end a comment.
 */
export const withLineFeeds = (text: string) =>
  text.replaceAll('\r\n', '\n').replaceAll('\r', /^\s*[{/]/.test(text) ? ' ' : '\n');

/** Returns the top object, as far as the text can be read, and whether the text is free of syntax errors. */
export function parse(text: string) {
  const errors: ParseError[] = [];
  const tree = isYaml(text) ? undefined : parseTree(text, errors, { allowTrailingComma: true });
  const root = tree?.type === 'object' ? tree : undefined;
  return { root, isWellFormed: !!root && errors.length === 0 };
}

/** Returns the keys and values of an object. */
export const members = (node?: Node) =>
  (node?.type === 'object' ? node.children! : []).flatMap(({ children: [key, value] = [] }) =>
    value ? [[key.value as string, value] as const] : [],
  );

export const items = (node?: Node) => (node?.type === 'array' ? node.children! : []);

export const strings = (node?: Node): string[] =>
  items(node).flatMap((item) => (item.type === 'string' ? [item.value] : []));

/** Returns the value at a path. Like the server, it ignores the case of a field, but not of a name such as `group:a`. */
export function find(node: Node | undefined, ...path: Path) {
  const fold = (key: string) => (key.includes(':') ? key : key.toLowerCase());
  for (const step of path)
    node = typeof step === 'number' ? items(node)[step] : members(node).find(([key]) => fold(key) === fold(step))?.[1];
  return node;
}

/** Returns a value as JSON on one line. */
export function format(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(format).join(', ')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return `{${fields.map(([key, field]) => `${format(key)}: ${format(field)}`).join(', ')}}`;
}

export const source = (node: Node) => format(getNodeValue(node));

/** Returns a function that gives the line of an offset, from 1. The offsets must not decrease. */
export function lineCounter(text: string) {
  let [line, next] = [1, text.indexOf('\n')];
  return (offset: number) => {
    for (; next >= 0 && next < offset; next = text.indexOf('\n', next + 1)) line += 1;
    return line;
  };
}

/** Returns the comment at the end of an entry's line, or else the one on the line above the entry. */
export function commentOf(text: string, value: Node) {
  const entry = entryOf(value);
  const start = lineStart(text, entry.offset);
  if (text.slice(start, entry.offset).trim()) return '';
  const after = /^[ \t]*,?[ \t]*\/\/(.*)/.exec(text.slice(end(entry), lineEnd(text, end(entry))));
  const above = /^\s*\/\/(.*)/.exec(text.slice(lineStart(text, start - 1), start));
  return (after ?? above)?.[1].trim() ?? '';
}

/** Adds an entry to a section, which is created if it is missing. An entry with a key goes to an object. */
export function addEntry(text: string, section: string, entry: { key?: string; value: unknown; comment?: string }) {
  const { key, value, comment } = entry;
  const empty = key === undefined ? '[]' : '{}';
  const { root } = parse(text);
  const old = find(root, section);
  if (!old) text = append(text, root!, `${format(section)}: ${empty}`, true);
  else if (old.type === 'null') text = splice(text, old.offset, end(old), empty);
  const written = (key === undefined ? '' : `${format(key)}: `) + format(value);
  return append(text, find(parse(text).root, section)!, written, true, comment);
}

/** Removes the value at a path, with its key. If it has lines of its own, they are removed with their comments. */
export function remove(text: string, path: Path) {
  const entry = entryOf(find(parse(text).root, ...path)!);
  const [start, comma] = [lineStart(text, entry.offset), commaAfter(text, entry)];
  if (comma !== undefined) text = splice(text, comma, comma + 1, '');
  const rest = text.slice(end(entry), lineEnd(text, end(entry)));
  if (!text.slice(start, entry.offset).trim() && /^\s*(\/\/.*)?$/.test(rest)) {
    // As for `commentOf`, the line above belongs to an entry of a section that has no comment after it.
    const above = lineStart(text, start - 1);
    const ownsAbove = path.length === 2 && !rest.trim() && /^\s*\/\//.test(text.slice(above, start));
    return splice(text, ownsAbove ? above : start, end(entry) + rest.length + 1, '');
  }
  const siblings = entry.parent!.children!;
  const previous = siblings[siblings.indexOf(entry) - 1];
  const isLast = previous && comma === undefined && /^\s*,\s*$/.test(text.slice(end(previous), entry.offset));
  return splice(text, isLast ? end(previous) : entry.offset, end(entry) + rest.search(/\S|$/), '');
}

/** Makes the list at a path contain these strings. Strings that it already has keep their place. */
export function setStrings(text: string, path: Path, values: string[]) {
  const { root } = parse(text);
  const list = find(root, ...path);
  if (!list) {
    const field = `${format(path.at(-1))}: ${format(values)}`;
    return values.length > 0 ? append(text, find(root, ...path.slice(0, -1))!, field) : text;
  }
  if (list.type !== 'array') return splice(text, list.offset, end(list), format(values));
  const old = items(list).map((item) => item.value);
  for (const value of values.filter((value) => !old.includes(value)))
    text = append(text, find(parse(text).root, ...path)!, format(value));
  return old.reduceRight((text, value, at) => (values.includes(value) ? text : remove(text, [...path, at])), text);
}

/** Appends an entry in the layout of the last one. `isBlock` gives the first entry a line of its own. */
function append(text: string, container: Node, entry: string, isBlock = false, comment = '') {
  const [last, close] = [container.children!.at(-1), end(container) - 1];
  const closeLine = lineStart(text, close);
  const outer = indentAt(text, container.offset);
  const isLastOnOwnLine = last && lineStart(text, last.offset) > container.offset;
  const indent = isLastOnOwnLine ? indentAt(text, last.offset) : outer + (/^\t/m.test(text) ? '\t' : INDENT);
  const lacksComma = last && commaAfter(text, last) === undefined;
  const lines = `${comment && `${indent}// ${comment}\n`}${indent}${entry}${lacksComma ? '' : ','}\n`;
  if (!text.slice(closeLine, close).trim()) text = splice(text, closeLine, closeLine, lines);
  else if (comment || (isBlock && !last)) text = splice(text, close, close, `\n${lines}${outer}`);
  else return last ? splice(text, end(last), end(last), `, ${entry}`) : splice(text, close, close, entry);
  return lacksComma ? splice(text, end(last), end(last), ',') : text;
}

function commaAfter(text: string, node: Node) {
  const scanner = createScanner(text, true);
  scanner.setPosition(end(node));
  scanner.scan();
  return text[scanner.getTokenOffset()] === ',' ? scanner.getTokenOffset() : undefined;
}

function lineEnd(text: string, offset: number) {
  const found = text.indexOf('\n', offset);
  return found < 0 ? text.length : found;
}

const entryOf = (value: Node) => (value.parent?.type === 'property' ? value.parent : value);
const end = (node: Node) => node.offset + node.length;
const lineStart = (text: string, offset: number) => text.lastIndexOf('\n', offset - 1) + 1;
const indentAt = (text: string, offset: number) => /^[ \t]*/.exec(text.slice(lineStart(text, offset), offset))![0];
const splice = (text: string, from: number, to: number, added: string) => text.slice(0, from) + added + text.slice(to);
