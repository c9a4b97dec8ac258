// Corrections of misspelt names. Pure.

import { getLocation } from 'jsonc-parser';
import { diff } from './diff';
import { type Finding, offsetOf } from './findings';
import { type Directory, keysAt, namesAt } from './names';

/** Maximum number of characters that a correction adds and removes. */
const EDITS_MAX = 3;

/** Returns the known name that is closest to the string of a finding, and the text with that name. */
export function correction(text: string, finding: Finding, directory: Directory) {
  const { path, previousNode: node, isAtPropertyKey } = getLocation(text, offsetOf(text, finding) + 1);
  if (finding.line === 0 || typeof node?.value !== 'string' || !finding.message.includes(node.value)) return undefined;
  // The server accepts addresses and ports that no list has.
  if (/(^|:)[\d*]/.test(node.value)) return undefined;
  const edits = (name: string) =>
    diff([...node.value], [...name]).reduce((sum, { start, end, lines }) => sum + end - start + lines.length, 0);
  const [best] = (isAtPropertyKey ? keysAt(path) : namesAt(path, text, directory))
    .filter(({ label }) => label !== '*' && Math.abs(label.length - node.value.length) <= EDITS_MAX)
    .map(({ label }) => ({ name: label, edits: edits(label) }))
    .sort((a, b) => a.edits - b.edits);
  if (!best || best.edits === 0 || best.edits > EDITS_MAX) return undefined;
  const corrected = text.slice(0, node.offset) + JSON.stringify(best.name) + text.slice(node.offset + node.length);
  return { name: best.name, text: corrected };
}
