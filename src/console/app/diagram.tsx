// Two columns of boxes, with arrows from the left one to the right one.

import { Fragment, h } from './dom';
import { count } from './text';

/** Maximum number of boxes on each side; more lines cannot be followed. */
const BOXES_MAX = 16;
const [WIDTH, BOX_WIDTH, BOX_HEIGHT, STEP] = [900, 280, 46, 56];
const LABEL_CHARS_MAX = 36;

export interface Box {
  title: string;
  note: string;
  href: string;
}

/** Equal boxes of several arrows are drawn once. */
export interface Arrow {
  from: Box;
  to: Box;
  isDashed?: boolean;
}

/** `hint` says how to see the arrows that do not fit. */
export function Diagram({ label, arrows, hint }: { label: string; arrows: Arrow[]; hint: string }) {
  const sides = [new Map<string, number>(), new Map<string, number>()];
  const lines = new Map<string, { rows: number[]; isDashed?: boolean }>();
  let hidden = 0;
  for (const { from, to, isDashed } of arrows) {
    const keys = [from, to].map((box) => JSON.stringify(box));
    if (keys.some((key, side) => !sides[side].has(key) && sides[side].size === BOXES_MAX)) {
      hidden += 1;
      continue;
    }
    keys.forEach((key, side) => sides[side].has(key) || sides[side].set(key, sides[side].size));
    lines.set(keys.join(), { rows: keys.map((key, side) => sides[side].get(key)!), isDashed });
  }
  const height = Math.max(sides[0].size, sides[1].size) * STEP;
  const top = (side: number, row: number) => (height - sides[side].size * STEP) / 2 + row * STEP + 5;
  return (
    <>
      <div class="diagram">
        <svg viewBox={`0 0 ${WIDTH} ${height}`} role="group" aria-label={label}>
          {[...lines.values()].map(({ rows, isDashed }) => line(top(0, rows[0]), top(1, rows[1]), isDashed))}
          {sides.map((boxes, side) =>
            [...boxes].map(([key, row]) => box(JSON.parse(key), side * (WIDTH - BOX_WIDTH - 2) + 1, top(side, row))),
          )}
        </svg>
      </div>
      {hidden > 0 && (
        <p>
          The picture leaves out {count(hidden, 'arrow')}. {hint}
        </p>
      )}
    </>
  );
}

function line(fromTop: number, toTop: number, isDashed?: boolean) {
  const [from, to, end] = [fromTop + BOX_HEIGHT / 2, toTop + BOX_HEIGHT / 2, WIDTH - BOX_WIDTH - 3];
  const curve = `M${BOX_WIDTH} ${from}C${WIDTH / 2} ${from} ${WIDTH / 2} ${to} ${end} ${to}`;
  return <path class={isDashed && 'dashed'} d={`${curve}m-7 -5l7 5l-7 5`} />;
}

function box({ title, note, href }: Box, x: number, y: number) {
  const cut = (text: string) => (text.length > LABEL_CHARS_MAX ? `${text.slice(0, LABEL_CHARS_MAX - 1)}…` : text);
  return (
    <svg-a href={href}>
      <rect x={x} y={y} width={BOX_WIDTH} height={BOX_HEIGHT} rx="8" />
      <text x={x + 12} y={y + 19}>
        {cut(title)}
      </text>
      <text x={x + 12} y={y + 37} class="note">
        {cut(note)}
      </text>
    </svg-a>
  );
}
