// List of machines. Only the rows near the screen exist, so that its size does not matter.

import { asError } from '../api';
import { Fragment, h, redraw, useEffect, useMemo, useRef, useState } from '../dom';
import { MachineActions } from '../machines/actions';
import { Details, Labels, LastSeen, managedBy } from '../machines/details';
import { parseFilter } from '../machines/filter';
import { readMachines } from '../machines/list';
import { link, parameter, route, setParameters } from '../route';
import { count } from '../text';
import type { Machine } from '../types';
import { Loaded, Search } from '../ui';

/** Height of a row, as in main.css. */
const ROW_REM = 3.5;
/** Rows beyond each edge of the screen, which the Tab key reaches. */
const SPARE_ROWS = 6;
const EXAMPLES = ['is:connected', 'is:needs-approval', 'is:expired', 'has:subnet', 'has:exit-node'];

interface ListProps {
  machines: Machine[];
  selected: Set<string>;
  select: (machines: Machine[], isSelected: boolean) => void;
}

export function Machines() {
  const { id } = route();
  const show = (all: Machine[]) => (id ? <Details machine={all.find((it) => it.id === id)} /> : <Overview all={all} />);
  return <Loaded from={readMachines()} show={show} />;
}

function Overview({ all }: { all: Machine[] }) {
  const query = parameter('q');
  const { machines, error } = useMemo(() => search(all, query), [all, query]);
  const [selected, setSelected] = useState(new Set<string>());
  // An action never applies to a machine that the filter hides.
  const chosen = useMemo(() => machines.filter((it) => selected.has(it.id)), [machines, selected]);
  const select = (some: Machine[], isSelected: boolean) => {
    const next = new Set(selected);
    some.forEach(({ id }) => (isSelected ? next.add(id) : next.delete(id)));
    setSelected(next);
  };
  return (
    <>
      <Search
        label="Search"
        hint="name, address, user:alice, tag:web, os:linux"
        value={query}
        onChange={(q) => setParameters({ q })}
      />
      <p class="examples">
        {EXAMPLES.map((q) => (
          <a href={link('machines', { q })}>{q}</a>
        ))}
      </p>
      <div class="toolbar">
        <span role="status" class={error && 'error'}>
          {error ?? `${machines.length < all.length ? `${machines.length} of ` : ''}${count(all.length, 'machine')}`}
          {chosen.length > 0 && `, ${chosen.length} selected`}
        </span>
        {chosen.length > 0 && <MachineActions machines={chosen} />}
      </div>
      {machines.length > 0 && <List machines={machines} selected={selected} select={select} />}
      {all.length === 0 && (
        <p>
          To add a machine, create an <a href="#/keys">auth key</a>, or run{' '}
          <code>tailscale up --login-server {document.documentElement.dataset.serverUrl}</code> on it.
        </p>
      )}
    </>
  );
}

function search(all: Machine[], query: string): { machines: Machine[]; error?: string } {
  try {
    return { machines: all.filter(parseFilter(query)) };
  } catch (error) {
    return { machines: [], error: asError(error).message };
  }
}

function List({ machines, selected, select }: ListProps) {
  const body = useRef<HTMLElement | null>(null);
  const [first, end] = useVisibleRows(body.current, machines.length);
  const areAll = machines.every((it) => selected.has(it.id));
  const spacer = (rows: number) => rows > 0 && <tr aria-hidden style={{ height: `${rows * ROW_REM}rem` }} />;
  return (
    <table class="machines" aria-rowcount={machines.length + 1}>
      <thead>
        <tr aria-rowindex="1">
          <td>
            <input
              type="checkbox"
              aria-label="Select all"
              checked={areAll}
              onChange={() => select(machines, !areAll)}
            />
          </td>
          {['Machine', 'Address', 'System', 'Last seen'].map((name) => (
            <th scope="col">{name}</th>
          ))}
        </tr>
      </thead>
      <tbody ref={body}>
        {spacer(first)}
        {machines.slice(first, end).map((machine, offset) => (
          <Row
            key={machine.id}
            machine={machine}
            index={first + offset}
            isSelected={selected.has(machine.id)}
            select={select}
          />
        ))}
        {spacer(machines.length - end)}
      </tbody>
    </table>
  );
}

function useVisibleRows(body: HTMLElement | null, total: number) {
  useEffect(() => {
    const events = ['scroll', 'resize'];
    events.forEach((name) => addEventListener(name, redraw));
    return () => events.forEach((name) => removeEventListener(name, redraw));
  }, []);
  const height = ROW_REM * parseFloat(getComputedStyle(document.documentElement).fontSize);
  const size = Math.ceil(innerHeight / height) + 2 * SPARE_ROWS;
  const above = Math.floor(-(body?.getBoundingClientRect().top ?? 0) / height) - SPARE_ROWS;
  const first = Math.max(0, Math.min(above, total - size));
  return [first, Math.min(total, first + size)];
}

function Row(props: { machine: Machine; index: number; isSelected: boolean; select: ListProps['select'] }) {
  const { machine, isSelected } = props;
  const toggle = () => props.select([machine], !isSelected);
  return (
    <tr aria-rowindex={props.index + 2}>
      <td>
        <input type="checkbox" aria-label={`Select ${machine.givenName}`} checked={isSelected} onChange={toggle} />
      </td>
      <td>
        <a href={`#/machines/${machine.id}`}>{machine.givenName}</a> <Labels machine={machine} />
        <small>{managedBy(machine)}</small>
      </td>
      <td>{machine.ipAddresses[0]}</td>
      <td>
        {machine.device?.os}
        <small>{machine.device?.clientVersion.split('-')[0]}</small>
      </td>
      <td>
        <LastSeen machine={machine} />
      </td>
    </tr>
  );
}
