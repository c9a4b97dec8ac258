// Errors and warnings of the server about the text of a policy. Pure.

export interface Place {
  /** From 1; 0 for the whole text. */
  line: number;
  /** In characters from 1; 0 for the whole line. */
  column: number;
}

export interface Finding extends Place {
  message: string;
  isError: boolean;
}

/** Parses the lines of the server's errors. */
export const parseErrors = (lines: string[]): Finding[] =>
  lines.map((text) => {
    const [, line = 0, column = 0, message = text] = /^line (\d+), column (\d+): (.*)$/.exec(text) ?? [];
    return { line: Number(line), column: Number(column), message, isError: true };
  });

/** Returns the offsets of the string or word at a place, given the text and the offset of its line. */
export function rangeAt(column: number, line: { text: string; from: number }) {
  const start = column > 0 ? [...line.text].slice(0, column - 1).join('').length : line.text.search(/\S|$/);
  const [token] = /^("([^"\\]|\\.)*"|\w+|.?)/u.exec(line.text.slice(start))!;
  return { from: line.from + start, to: line.from + start + (column > 0 ? token.length : 0) };
}

export function offsetOf(text: string, { line, column }: Place) {
  const lines = text.split('\n');
  const from = lines.slice(0, line - 1).reduce((sum, previous) => sum + previous.length + 1, 0);
  return rangeAt(column, { text: lines[line - 1] ?? '', from }).from;
}
