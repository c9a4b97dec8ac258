// Picture of who can reach whom. A box is a selector of the policy, so its size does not depend on the machines.

import { Fragment, h } from '../dom';
import { link, parameter } from '../route';
import { count } from '../text';
import type { AccessEnd, AccessEntry, AccessList } from '../types';
import { services } from './review';

/** Maximum number of boxes on each side; more lines cannot be followed. */
const BOXES_MAX = 16;
const [WIDTH, BOX_WIDTH, BOX_HEIGHT, STEP] = [900, 280, 46, 56];
const LABEL_CHARS_MAX = 36;

interface Box {
  selector: string;
  note: string;
}

export function Graph({ list }: { list: AccessList }) {
  const size = ({ hosts }: AccessEnd) => {
    const { nodes, networks } = list.hosts[hosts];
    const parts = [
      nodes.length && count(nodes.length, 'machine'),
      networks.length && count(networks.length, 'network'),
    ];
    return parts.filter(Boolean).join(', ');
  };
  const boxesOf = (it: AccessEntry): Box[] => [
    { selector: it.src.selector, note: size(it.src) },
    { selector: it.dst.selector, note: `${services(it)} on ${it.owners === 'same' ? 'own machines' : size(it.dst)}` },
  ];
  const sides = [new Map<string, number>(), new Map<string, number>()];
  const edges = new Map<string, number[]>();
  let hidden = 0;
  for (const entry of list.entries) {
    const keys = boxesOf(entry).map((box) => JSON.stringify(box));
    if (keys.some((key, side) => !sides[side].has(key) && sides[side].size === BOXES_MAX)) {
      hidden += 1;
      continue;
    }
    keys.forEach((key, side) => sides[side].has(key) || sides[side].set(key, sides[side].size));
    edges.set(keys.join(), [sides[0].get(keys[0])!, sides[1].get(keys[1])!]);
  }
  const height = Math.max(sides[0].size, sides[1].size) * STEP;
  const top = (side: number, row: number) => (height - sides[side].size * STEP) / 2 + row * STEP + 5;
  return (
    <>
      <div class="graph">
        <svg viewBox={`0 0 ${WIDTH} ${height}`} role="group" aria-label="Sources and their destinations">
          {[...edges.values()].map(([from, to]) => edge(top(0, from), top(1, to)))}
          {sides.map((boxes, side) =>
            [...boxes].map(([key, row]) => box(JSON.parse(key), side * (WIDTH - BOX_WIDTH - 2) + 1, top(side, row))),
          )}
        </svg>
      </div>
      {hidden > 0 && (
        <p>The picture leaves out {count(hidden, 'line')} of the table. Choose a machine, user, tag or port.</p>
      )}
    </>
  );
}

function edge(fromTop: number, toTop: number) {
  const [from, to, end] = [fromTop + BOX_HEIGHT / 2, toTop + BOX_HEIGHT / 2, WIDTH - BOX_WIDTH - 3];
  return <path d={`M${BOX_WIDTH} ${from}C${WIDTH / 2} ${from} ${WIDTH / 2} ${to} ${end} ${to}m-7 -5l7 5l-7 5`} />;
}

function box({ selector, note }: Box, x: number, y: number) {
  const cut = (text: string) => (text.length > LABEL_CHARS_MAX ? `${text.slice(0, LABEL_CHARS_MAX - 1)}…` : text);
  return (
    <svg-a href={link('network', { of: selector, port: parameter('port') })}>
      <rect x={x} y={y} width={BOX_WIDTH} height={BOX_HEIGHT} rx="8" />
      <text x={x + 12} y={y + 19}>
        {cut(selector === '*' ? 'everything (*)' : selector)}
      </text>
      <text x={x + 12} y={y + 37} class="note">
        {cut(note)}
      </text>
    </svg-a>
  );
}
