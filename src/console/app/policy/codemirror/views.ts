// CodeMirror's views of a policy. Each is in a shadow root, where its styles are constructed style sheets: in the
// document they would be a `style` element, which the Content-Security-Policy refuses.

import { acceptCompletion, autocompletion, closeBrackets, closeBracketsKeymap } from '@codemirror/autocomplete';
import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { bracketMatching, indentOnInput, indentUnit } from '@codemirror/language';
import { type Diagnostic, lintGutter, setDiagnostics } from '@codemirror/lint';
import { MergeView, unifiedMergeView } from '@codemirror/merge';
import { search, searchKeymap } from '@codemirror/search';
import { EditorState, Transaction } from '@codemirror/state';
import {
  EditorView,
  highlightActiveLine,
  highlightActiveLineGutter,
  highlightSpecialChars,
  keymap,
  lineNumbers,
} from '@codemirror/view';
import { diff } from '../diff';
import { type Finding, type Place, rangeAt } from '../findings';
import type { Directory } from '../names';
import { complete, hujson } from './language';
import { diffTheme, editorTheme } from './theme';

/** Limits of the comparison of two texts; beyond them, it marks more than has changed. */
const DIFF_LIMITS = { scanLimit: 10_000, timeout: 500 };

/** Shows characters that are invisible or reorder the text, with which a comment could disguise a rule. */
const specialCharacters = highlightSpecialChars({ addSpecialChars: /[\u202a-\u202e\u2066-\u2069]/ });

export interface EditorOptions {
  text: string;
  isReadOnly: boolean;
  directory: () => Directory;
  onChange: (text: string) => void;
}

export function createEditor(root: ShadowRoot, { text, isReadOnly, directory, onChange }: EditorOptions) {
  const extensions = [
    [hujson, editorTheme, lineNumbers(), lintGutter(), highlightActiveLine(), highlightActiveLineGutter()],
    [history(), search({ top: true }), bracketMatching(), closeBrackets(), indentOnInput(), specialCharacters],
    autocompletion({ icons: false, override: [(context) => complete(context, directory())] }),
    // Tab does not indent, so that it leaves the editor unless a completion is open.
    keymap.of([{ key: 'Tab', run: acceptCompletion }]),
    keymap.of([...closeBracketsKeymap, ...defaultKeymap, ...historyKeymap, ...searchKeymap]),
    indentUnit.of(/^\t/m.test(text) ? '\t' : '  '),
    EditorState.tabSize.of(2),
    EditorState.readOnly.of(isReadOnly),
    EditorView.contentAttributes.of({ 'aria-label': 'Policy text', tabindex: '0' }),
    EditorView.updateListener.of(({ transactions, state }) => {
      if (transactions.some((transaction) => transaction.docChanged && !transaction.annotation(Transaction.remote)))
        onChange(state.doc.toString());
    }),
  ];
  const view = new EditorView({ root, parent: root, doc: text, extensions });
  const range = ({ line, column }: Place) =>
    rangeAt(column, view.state.doc.line(Math.min(Math.max(line, 1), view.state.doc.lines)));
  return {
    destroy: () => view.destroy(),
    setText: (text: string) => setText(view, text),
    showFindings(found: Finding[]) {
      const diagnostic = (finding: Finding): Diagnostic => ({
        ...range(finding),
        message: finding.message,
        severity: finding.isError ? 'error' : 'warning',
      });
      view.dispatch(setDiagnostics(view.state, found.filter((finding) => finding.line > 0).map(diagnostic)));
    },
    goTo(place: Place) {
      const { from, to } = range(place);
      view.dispatch({
        selection: { anchor: from, head: to },
        effects: EditorView.scrollIntoView(from, { y: 'center' }),
      });
      // The editor can arrive while the user already types in another field.
      if (!(document.activeElement instanceof HTMLInputElement)) view.focus();
    },
  };
}

/** Replaces only the lines that differ, so that the cursor stays. Undo does not take this change back. */
function setText(view: EditorView, text: string) {
  const { doc } = view.state;
  if (doc.toString() === text) return;
  const linesOf = (text: string) => text.split(/(?<=\n)/);
  const offset = (index: number) => (index < doc.lines ? doc.line(index + 1).from : doc.length);
  const changes = diff(linesOf(doc.toString()), linesOf(text)).map(({ start, end, lines }) => ({
    from: offset(start),
    to: offset(end),
    insert: lines.join(''),
  }));
  view.dispatch({ changes, annotations: [Transaction.remote.of(true), Transaction.addToHistory.of(false)] });
}

const readOnly = (label: string) => [
  [diffTheme, specialCharacters, EditorView.lineWrapping, EditorState.tabSize.of(2)],
  [EditorState.readOnly.of(true), EditorView.editable.of(false)],
  EditorView.contentAttributes.of({ 'aria-label': label }),
];

/** Shows the changed lines of a text, with the removed ones between them. */
export function createDiff(root: ShadowRoot, label: string, before: string, after: string) {
  const merge = unifiedMergeView({
    original: before,
    mergeControls: false,
    collapseUnchanged: { margin: 1 },
    diffConfig: DIFF_LIMITS,
  });
  return new EditorView({ root, parent: root, doc: after, extensions: [readOnly(label), lineNumbers(), merge] });
}

/** Shows the two sides of a conflict next to each other. */
export const createSides = (root: ShadowRoot, mine: string, theirs: string) =>
  new MergeView({
    root,
    parent: root,
    a: { doc: mine, extensions: readOnly('My lines') },
    b: { doc: theirs, extensions: readOnly('Their lines') },
    diffConfig: DIFF_LIMITS,
  });
