// Recordings in version 2 of asciinema's format. The recorded server has written every byte. Pure.

/** Columns and rows of a session that names none, because it had no terminal. */
const DEFAULT_SIZE = [80, 24];
/** Largest terminal, which bounds the player's memory. */
const SIZE_MAX = [512, 256];
const PAUSE_SECONDS_MAX = 3600;
/** Repeats the last character more often than any row is long. */
// oxlint-disable-next-line no-control-regex
const LONG_REPEAT = /\x1b\[\d{4,}b/g;

type CastEvent = [time: number, kind: 'o' | 'r', data: string];

function parse(line: string) {
  try {
    return JSON.parse(line);
  } catch {
    return undefined;
  }
}

const bounded = (size: number[]) =>
  size.length === 2 && size.every((count) => Number.isInteger(count) && count > 0)
    ? size.map((count, index) => Math.min(count, SIZE_MAX[index]))
    : undefined;

/** Keeps only a usable size, and output at times that start at 0 and never go back. Skips damaged lines. */
export function cleanCast(text: string) {
  const [header, ...lines] = text.split('\n').map(parse);
  const size = bounded([header?.width, header?.height]);
  const [width, height] = size ?? DEFAULT_SIZE;
  // The player refuses a recording without events.
  const events: CastEvent[] = [[0, 'o', '']];
  let [time, previous] = [0, Infinity];
  for (const [at, kind, data] of lines.filter(Array.isArray)) {
    if (!Number.isFinite(at) || typeof data !== 'string') continue;
    time += Math.max(0, Math.min(at - previous, PAUSE_SECONDS_MAX));
    previous = at;
    const resized = kind === 'r' && bounded(data.split('x').map(Number));
    if (resized) events.push([time, 'r', resized.join('x')]);
    if (kind !== 'o') continue;
    // Without a terminal, nothing has turned line feeds into new lines.
    // CAN ends a control string, which could otherwise swallow the rest of the session.
    const output = data.replaceAll('\n', size ? '\x18\n' : '\x18\r\n');
    events.push([time, 'o', output.replace(LONG_REPEAT, `\x1b[${width}b`)]);
  }
  return [{ version: 2, width, height }, ...events];
}
