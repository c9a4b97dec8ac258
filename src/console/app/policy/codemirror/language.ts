// Highlighting, indentation and completion of HuJSON.

import type { CompletionContext, CompletionResult } from '@codemirror/autocomplete';
import { StreamLanguage, type StringStream } from '@codemirror/language';
import { getLocation } from 'jsonc-parser';
import { type Directory, keysAt, namesAt } from '../names';

interface State {
  /** Number of open brackets. */
  depth: number;
  isInComment: boolean;
}

function token(stream: StringStream, state: State) {
  if (state.isInComment || stream.match('/*')) {
    state.isInComment = !stream.match(/^.*?\*\//s);
    if (state.isInComment) stream.skipToEnd();
    return 'comment';
  }
  // The second form is a comment of YAML.
  if (stream.match(/^(\/\/|#).*/s)) return 'comment';
  if (stream.match(/^"([^"\\]|\\.)*"(?=\s*:)/)) return 'propertyName';
  if (stream.match(/^"([^"\\]|\\.)*"?/)) return 'string';
  if (stream.match(/^(true|false|null|\d+)\b/)) return 'atom';
  if (stream.match(/^[[{]/)) state.depth += 1;
  else if (stream.match(/^[\]}]/)) state.depth -= 1;
  else if (!stream.match(/^[\w./-]+/)) stream.next();
  return null;
}

export const hujson = StreamLanguage.define<State>({
  startState: () => ({ depth: 0, isInComment: false }),
  token,
  indent: ({ depth }, after, { unit }) => (depth > 0 ? (depth - Number(/^[\]}]/.test(after))) * unit : null),
  languageData: {
    commentTokens: { line: '//' },
    closeBrackets: { brackets: ['[', '{', '"'], before: ']},:' },
    indentOnInput: /^\s*[\]}]$/,
  },
});

/** Returns the names that fit the string at the cursor. */
export function complete({ state, pos }: CompletionContext, directory: Directory): CompletionResult | null {
  const text = state.doc.toString();
  const { path, previousNode: node, isAtPropertyKey } = getLocation(text, pos);
  if (!node || text[node.offset] !== '"') return null;
  const from = node.offset + 1;
  const validFor = /^[^"\n]*$/;
  if (pos < from || !validFor.test(text.slice(from, pos))) return null;
  return { from, validFor, options: isAtPropertyKey ? keysAt(path) : namesAt(path, text, directory) };
}
