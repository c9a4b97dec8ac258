// Access as a matrix of sources and destinations, and as a list for narrow screens.

import { ArrowRight } from 'lucide-preact';
import { link, parameter } from '../route';
import { count } from '../text';
import { Icon } from '../ui';
import { type Cell, type Grid, portsOf } from './cells';

interface Props {
  grid: Grid;
  onOpen: (cell: Cell) => void;
}

const isIdle = (cell: Cell) => cell.entries.every((entry) => entry.isIdle);
const toneOf = (cell: Cell) =>
  isIdle(cell) ? 'idle' : portsOf(cell).some((port) => port.startsWith('all')) ? 'open' : 'limited';
const labelOf = (cell: Cell) =>
  `${cell.src} to ${cell.dst}: ${portsOf(cell).join(' ')}${isIdle(cell) ? ', no nodes yet' : ''}`;

/** Name of a row or column, which filters by it. */
function Selector({ name }: { name: string }) {
  const [, kind, rest] = /^((?:autogroup|group|tag|svc|ipset):)?(.*)$/s.exec(name)!;
  return (
    <a href={link('network', { of: name, port: parameter('port'), view: parameter('view') })}>
      <span class="quiet">{kind}</span>
      {name === '*' ? 'everything (*)' : rest}
    </a>
  );
}

export function Matrix({ grid: { sources, destinations, cells }, onOpen }: Props) {
  const button = (cell?: Cell) =>
    cell && (
      <button type="button" class={`ports ${toneOf(cell)}`} aria-label={labelOf(cell)} onClick={() => onOpen(cell)}>
        {portsOf(cell).join('\n')}
      </button>
    );
  return (
    <div class="matrix">
      <table aria-label="Ports that each source can reach on each destination">
        <thead>
          <tr>
            <td class="quiet">
              From <Icon of={ArrowRight} /> to
            </td>
            {destinations.map((dst) => (
              <th key={dst} scope="col">
                <Selector name={dst} />
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {sources.map((src) => (
            <tr key={src}>
              <th scope="row">
                <Selector name={src} />
              </th>
              {destinations.map((dst) => (
                <td key={dst}>{button(cells.get(src)!.get(dst))}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export function List({ grid: { sources, destinations, cells }, onOpen }: Props) {
  const row = (cell?: Cell) =>
    cell && (
      <button key={cell.dst} type="button" aria-label={labelOf(cell)} onClick={() => onOpen(cell)}>
        <Icon of={ArrowRight} />
        <span>{cell.dst}</span> <span class={`ports ${toneOf(cell)}`}>{portsOf(cell).join(' ')}</span>
      </button>
    );
  return (
    <div class="access-list">
      {sources.map((src) => (
        <div key={src} class="card">
          <h2>
            <Selector name={src} />
          </h2>
          {destinations.map((dst) => row(cells.get(src)!.get(dst)))}
        </div>
      ))}
    </div>
  );
}

export const Legend = ({ grid }: { grid: Grid }) => (
  <p class="matrix-legend">
    <span>
      <span class="ports limited" /> Some ports
    </span>
    <span>
      <span class="ports open" /> All ports
    </span>
    <span>
      <span class="ports idle" /> Allowed, but no nodes yet
    </span>
    <span>
      {count(grid.sources.length, 'source')} and {count(grid.destinations.length, 'destination')}. A node can appear in
      more than one.
    </span>
  </p>
);
