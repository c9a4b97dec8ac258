// Table of machines. Only the rows near the screen exist, so that its size does not matter.

import { Waypoints } from 'lucide-preact';
import { can } from '../live';
import { Menu } from '../menu';
import { redraw } from '../redraw';
import { link } from '../route';
import { type Order, SortHeading, type SortKey } from '../table';
import type { Machine } from '../types';
import { Copyable, Time } from '../ui';
import { actionItems } from './actions';
import { isConnected, ownerOf, seenAt } from './filter';
import { Labels, LastSeen, MachineLink, Owner, System, SystemIcon } from './labels';
import { systemOf, versionOf } from './versions';
import { useVirtualRows } from './virtual';

/** Screens on which a row has two lines, as in machines.css. */
const NARROW = matchMedia('(max-width: 48rem)');
NARROW.addEventListener('change', redraw);
/** Heights of a row whose labels and tags need no further line. */
const ROW_REM = { wide: 2.25, narrow: 3.5 };

export const SORT_KEYS: Record<string, SortKey<Machine>> = {
  Node: (machine) => machine.givenName,
  Owner: (machine) => ownerOf(machine)?.name ?? machine.tags.join(),
  Address: (machine) => machine.ipAddresses[0] ?? '',
  System: (machine) => `${systemOf(machine)} ${versionOf(machine)}`,
  'Last seen': (machine) => (isConnected(machine) ? Number.MIN_SAFE_INTEGER : -seenAt(machine)),
  'Key expiry': (machine) => (machine.expiry ? Date.parse(machine.expiry) : Number.MAX_SAFE_INTEGER),
};

interface TableProps {
  machines: Machine[];
  order: Order;
  onSort: (order: Order) => void;
  selected: Set<string>;
  select: (machines: Machine[], isSelected: boolean) => void;
}

export function MachineTable({ machines, order, onSort, selected, select }: TableProps) {
  const rem = parseFloat(getComputedStyle(document.documentElement).fontSize);
  const height = Math.round(rem * (NARROW.matches ? ROW_REM.narrow : ROW_REM.wide));
  const { body, first, end, above, below } = useVirtualRows(machines, height);
  const areAll = machines.every((machine) => selected.has(machine.id));
  const spacer = (pixels: number) => pixels > 0 && <tr aria-hidden style={{ height: `${pixels}px` }} />;
  return (
    <table class="machines" aria-rowcount={machines.length + 1}>
      <thead>
        <tr aria-rowindex={1}>
          <td>
            <input
              type="checkbox"
              aria-label="Select all"
              checked={areAll}
              onChange={() => select(machines, !areAll)}
            />
          </td>
          {Object.keys(SORT_KEYS).map((name) => (
            <SortHeading name={name} order={order} onSort={onSort} />
          ))}
          <td />
        </tr>
      </thead>
      <tbody ref={body}>
        {spacer(above)}
        {machines.slice(first, end).map((machine, offset) => (
          <tr
            key={machine.id}
            class={selected.has(machine.id) ? 'selected' : undefined}
            aria-rowindex={first + offset + 2}
            data-index={first + offset}
          >
            <Cells machine={machine} isSelected={selected.has(machine.id)} select={select} />
          </tr>
        ))}
        {spacer(below)}
      </tbody>
    </table>
  );
}

function Cells({
  machine,
  isSelected,
  select,
}: {
  machine: Machine;
  isSelected: boolean;
  select: TableProps['select'];
}) {
  const toggle = () => select([machine], !isSelected);
  return (
    <>
      <td>
        <input type="checkbox" aria-label={`Select ${machine.givenName}`} checked={isSelected} onChange={toggle} />
      </td>
      <td class="name">
        <span class="title">
          <SystemIcon machine={machine} />
          <MachineLink machine={machine} />
        </span>
        <Labels machine={machine} />
      </td>
      <td class="owner">
        <Owner machine={machine} />
      </td>
      <td class="address">{machine.ipAddresses[0] && <Copyable text={machine.ipAddresses[0]} />}</td>
      <td class="system">
        <System machine={machine} />
      </td>
      <td class="seen">
        <LastSeen machine={machine} />
      </td>
      <td class="expiry">{machine.expiry ? <Time at={machine.expiry} /> : <span class="quiet">Never</span>}</td>
      <td class="more">
        <Menu label={`Actions for ${machine.givenName}`} items={[...linkItems(machine), ...actionItems([machine])]} />
      </td>
    </>
  );
}

export const linkItems = ({ givenName }: Machine) => [
  can('policy_file:read') && {
    label: 'Show access',
    icon: Waypoints,
    onSelect: () => (location.hash = link('network', { of: givenName })),
  },
];
