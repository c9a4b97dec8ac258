// Text field for HuJSON. Its text is invisible; a copy of the visible lines below it has the colours.

import { Fragment, h, useMemo, useRef, useState } from '../dom';
import { Button, Message } from '../ui';

/** Height of a line in pixels, and number of visible lines, as in main.css. */
const LINE_PX = 20;
const LINES = 26;

const TOKEN =
  /(?<comment>\/\/.*|\/\*[^]*?(?:\*\/|$))|(?<key>"(?:[^"\\\n]|\\.)*"(?=\s*:))|(?<string>"(?:[^"\\\n]|\\.)*"?)|(?<literal>\b(?:true|false|null|\d+)\b)|\w+|\s+|[^]/g;

interface Token {
  kind?: string;
  text: string;
  /** Position in the line, in characters from 1. */
  column: number;
}

export interface Finding {
  /** From 1; 0 for the whole text. */
  line: number;
  column: number;
  message: string;
  isError: boolean;
}

/** Parses the lines of the server's errors or warnings. */
export const findings = (lines: string[], isError: boolean): Finding[] =>
  lines.map((text) => {
    const [, line = 0, column = 0, message = text] = /^line (\d+), column (\d+): (.*)$/.exec(text) ?? [];
    return { line: Number(line), column: Number(column), message, isError };
  });

export function Editor(props: {
  text: string;
  found: Finding[];
  isReadOnly: boolean;
  onChange: (text: string) => void;
}) {
  const field = useRef<HTMLTextAreaElement | null>(null);
  const [[top, left], setScroll] = useState([0, 0]);
  const lines = useMemo(() => tokenize(props.text), [props.text]);
  const first = Math.floor(top / LINE_PX);
  const goTo = ({ line, column }: Finding) => {
    const before = props.text.split('\n').slice(0, line);
    const offset = before.join('\n').length - [...before[line - 1]].slice(column - 1).join('').length;
    field.current!.setSelectionRange(offset, offset);
    field.current!.focus();
    field.current!.scrollTop = (line - LINES / 2) * LINE_PX;
  };
  return (
    <>
      <div class="editor">
        <div class="lines" aria-hidden style={{ top: `${first * LINE_PX - top}px` }}>
          {lines.slice(first, first + LINES + 1).map((tokens, offset) => (
            <Line number={first + offset + 1} tokens={tokens} left={left} found={props.found} />
          ))}
        </div>
        <textarea
          ref={field}
          aria-label="Policy text"
          aria-describedby="findings"
          aria-invalid={props.found.some((it) => it.isError)}
          wrap="off"
          spellcheck="false"
          autocapitalize="off"
          readonly={props.isReadOnly}
          value={props.text}
          onInput={() => props.onChange(field.current!.value)}
          onScroll={() => setScroll([field.current!.scrollTop, field.current!.scrollLeft])}
        />
      </div>
      <ul id="findings" aria-live="polite">
        {props.found.map((it) => (
          <li class={it.isError ? 'error' : 'warning'}>
            {it.line > 0 && it.line <= lines.length && <Button onClick={() => goTo(it)}>Line {it.line}</Button>}{' '}
            {it.isError ? 'Error' : 'Warning'}: <Message text={it.message} />
          </li>
        ))}
      </ul>
    </>
  );
}

function Line({ number, tokens, left, found }: { number: number; tokens: Token[]; left: number; found: Finding[] }) {
  const here = found.filter((it) => it.line === number);
  const marked = here.map(({ column }) => tokens.findLast((token) => token.column <= column));
  return (
    <div class={here.length > 0 && (here.some((it) => it.isError) ? 'has-error' : 'has-warning')}>
      <span class="number">{number}</span>
      <span style={{ marginLeft: `${-left}px` }}>
        {tokens.map((token) => (
          <span class={`${token.kind ?? ''} ${marked.includes(token) ? 'marked' : ''}`}>{token.text}</span>
        ))}
      </span>
    </div>
  );
}

function tokenize(text: string): Token[][] {
  const lines: Token[][] = [[]];
  let column = 1;
  for (const match of text.matchAll(TOKEN)) {
    const kind = Object.keys(match.groups!).find((name) => match.groups![name]);
    match[0].split('\n').forEach((text, index) => {
      if (index > 0) [lines[lines.length], column] = [[], 1];
      lines[lines.length - 1].push({ kind, text, column });
      column += [...text].length;
    });
  }
  return lines;
}
