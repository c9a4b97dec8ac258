// Appearance of the editor and of differences. The variables of the page apply inside a shadow root.

import { HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import { EditorView } from '@codemirror/view';
import { tags } from '@lezer/highlight';

const tint = (colour: string, percent: number) => `color-mix(in srgb, var(--${colour}) ${percent}%, transparent)`;
const underline = (colour: string) => ({
  backgroundImage: 'none',
  textDecoration: `underline wavy var(--${colour})`,
  textDecorationSkipInk: 'none',
  textUnderlineOffset: '3px',
});
const control = {
  border: '1px solid var(--edge)',
  borderRadius: '6px',
  background: 'var(--surface)',
  color: 'var(--text)',
  fontSize: 'var(--small)',
};

const colours = HighlightStyle.define([
  { tag: tags.comment, color: 'var(--quiet)' },
  { tag: tags.propertyName, color: 'var(--accent)' },
  { tag: tags.string, color: 'var(--good)' },
  { tag: tags.atom, color: 'var(--warn)' },
]);

const common = EditorView.theme({
  '&': { background: 'var(--surface)', color: 'var(--text)' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { font: 'var(--small) / 1.25rem var(--mono)' },
  '.cm-content': { caretColor: 'var(--text)' },
  '.cm-gutters': { border: 'none', background: 'var(--surface)', color: 'var(--quiet)' },
  '.cm-lineNumbers .cm-gutterElement': { minWidth: '2.5rem' },
});

export const editorTheme = [
  common,
  syntaxHighlighting(colours),
  EditorView.theme({
    '&': { height: '100%' },
    '.cm-content': { padding: '0.5rem 0' },
    '.cm-activeLine, .cm-activeLineGutter': { background: tint('accent', 8) },
    '&.cm-focused .cm-matchingBracket': { background: tint('accent', 22) },
    '.cm-searchMatch': { background: tint('warn-mark', 25) },
    '.cm-searchMatch-selected': { outline: '1px solid var(--warn-mark)' },
    '.cm-lintRange-error': underline('bad-mark'),
    '.cm-lintRange-warning': underline('warn-mark'),
    '.cm-lint-marker': { width: '0.5rem', height: '0.5rem', margin: '0.2rem', borderRadius: '50%', content: 'normal' },
    '.cm-lint-marker-error': { background: 'var(--bad-mark)' },
    '.cm-lint-marker-warning': { background: 'var(--warn-mark)' },
    '.cm-diagnostic': { maxWidth: '32rem', padding: '0.4rem 0.6rem' },
    '.cm-tooltip': { ...control, overflow: 'hidden', boxShadow: 'var(--shadow)' },
    '.cm-tooltip.cm-tooltip-autocomplete > ul': { maxHeight: '16rem', fontFamily: 'var(--mono)' },
    '.cm-tooltip.cm-tooltip-autocomplete > ul > li': { display: 'flex', padding: '0.25rem 0.6rem' },
    '.cm-tooltip-autocomplete ul li[aria-selected]': { background: 'var(--accent-fill)', color: 'var(--accent)' },
    '.cm-completionMatchedText': { fontWeight: '700', textDecoration: 'none' },
    '.cm-completionDetail': { marginLeft: 'auto', paddingLeft: '1.5rem', color: 'var(--quiet)', fontStyle: 'normal' },
    '.cm-panels': { zIndex: '1', borderColor: 'var(--line)', background: 'var(--panel)', color: 'var(--text)' },
    '.cm-panel button[name=close]': { color: 'var(--text)' },
    '.cm-textfield, .cm-button': control,
  }),
];

export const diffTheme = [
  common,
  EditorView.theme({
    '&.cm-merge-a .cm-changedLine, .cm-deletedChunk': { background: 'var(--bad-fill)' },
    '&.cm-merge-b .cm-changedLine': { background: 'var(--good-fill)' },
    '&.cm-merge-a .cm-changedText, &.cm-merge-b .cm-deletedChunk .cm-deletedText': { background: tint('bad-mark', 28) },
    '&.cm-merge-b .cm-changedText': { background: tint('good-mark', 28) },
    '.cm-collapsedLines:before, .cm-collapsedLines:after': { display: 'none' },
    '.cm-collapsedLines': { padding: '0.1rem 0.4rem', background: 'var(--panel)', color: 'var(--quiet)' },
  }),
];
