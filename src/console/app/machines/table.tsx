// Table of one page of machines.

import { Waypoints } from 'lucide-preact';
import { can } from '../live';
import { Menu } from '../menu';
import { link } from '../route';
import { type Order, SortHeading } from '../table';
import type { Machine } from '../types';
import { Copyable, Time } from '../ui';
import { actionItems } from './actions';
import { Labels, LastSeen, MachineLink, Owner, System, SystemIcon } from './labels';

/** Values of the parameter `sort`, by the heading of their column. */
export const SORT_ORDERS: Record<string, string> = {
  Node: 'name',
  Owner: 'owner',
  Address: 'address',
  System: 'system',
  'Last seen': 'lastSeen',
  'Key expiry': 'expiry',
};

interface TableProps {
  machines: Machine[];
  order: Order;
  onSort: (order: Order) => void;
  selected: Set<string>;
  select: (machines: Machine[], isSelected: boolean) => void;
}

export function MachineTable({ machines, order, onSort, selected, select }: TableProps) {
  const areAll = machines.every((machine) => selected.has(machine.id));
  return (
    <table class="machines">
      <thead>
        <tr>
          <td>
            <input
              type="checkbox"
              aria-label="Select all"
              checked={areAll}
              onChange={() => select(machines, !areAll)}
            />
          </td>
          {Object.keys(SORT_ORDERS).map((name) => (
            <SortHeading name={name} order={order} onSort={onSort} />
          ))}
          <td />
        </tr>
      </thead>
      <tbody>
        {machines.map((machine) => (
          <tr key={machine.id} class={selected.has(machine.id) ? 'selected' : undefined}>
            <Cells machine={machine} isSelected={selected.has(machine.id)} select={select} />
          </tr>
        ))}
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
