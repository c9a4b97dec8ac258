// Sortable tables.

import { ArrowDown, ArrowUp } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { compareNames, count } from './text';
import { Button, Icon } from './ui';

/** Number of rows by which a long table grows. */
const ROWS_PER_STEP = 200;

type Cell<T> = (row: T) => ComponentChildren;
export type SortKey<T> = (row: T) => string | number;
/** A column with a key can be sorted. */
export type Column<T> = Cell<T> | { cell: Cell<T>; key: SortKey<T> };

export interface Order {
  column: string;
  isDescending?: boolean;
}

export function sorted<T>(rows: T[], key: SortKey<T>, isDescending = false) {
  const keyed = rows.map((row) => ({ row, key: key(row) }));
  const compare = (a: string | number, b: string | number) =>
    typeof a === 'number' ? a - Number(b) : compareNames(a, String(b));
  return keyed.sort((a, b) => (isDescending ? compare(b.key, a.key) : compare(a.key, b.key))).map((entry) => entry.row);
}

/** Heading of a column that sorts the table by it, or reverses that order. */
export function SortHeading({ name, order, onSort }: { name: string; order?: Order; onSort: (order: Order) => void }) {
  const isCurrent = order?.column === name;
  return (
    <th scope="col" aria-sort={isCurrent ? (order.isDescending ? 'descending' : 'ascending') : undefined}>
      <Button
        label={`Sort by ${name}`}
        onClick={() => onSort({ column: name, isDescending: isCurrent && !order.isDescending })}
      >
        {name}
        {isCurrent && <Icon of={order.isDescending ? ArrowDown : ArrowUp} />}
      </Button>
    </th>
  );
}

interface TableProps<T> {
  rows: T[];
  /** Columns by their heading. */
  columns: Record<string, Column<T>>;
  /** Text or `Empty` that replaces a table without rows. */
  empty: ComponentChildren;
  id?: (row: T) => string | number | undefined;
  /** First order; without one the rows keep theirs. */
  order?: Order;
  /** Last cell of a row, usually a `Menu`. */
  actions?: Cell<T>;
  /** True if a long table is shown at once, as for printing. */
  showsAll?: boolean;
}

/** Table whose rows become cards on a narrow screen. */
export function Table<T>({ rows, columns, empty, id, actions, showsAll, ...first }: TableProps<T>) {
  const [shown, setShown] = useState(showsAll ? Infinity : ROWS_PER_STEP);
  const [order, setOrder] = useState(first.order);
  if (rows.length === 0) return typeof empty === 'string' ? <p class="empty">{empty}</p> : <>{empty}</>;
  const by = order && columns[order.column];
  const ordered = by && 'key' in by ? sorted(rows, by.key, order.isDescending) : rows;
  const entries = Object.entries(columns);
  return (
    <>
      <table class="cards">
        <thead>
          <tr>
            {entries.map(([name, column]) =>
              'key' in column ? (
                <SortHeading name={name} order={order} onSort={setOrder} />
              ) : (
                <th scope="col">{name}</th>
              ),
            )}
            {actions && <td />}
          </tr>
        </thead>
        <tbody>
          {ordered.slice(0, shown).map((row) => (
            <tr key={id?.(row)}>
              {entries.map(([name, column]) => (
                <td data-name={name}>{'key' in column ? column.cell(row) : column(row)}</td>
              ))}
              {actions && <td class="row-actions">{actions(row)}</td>}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length > shown && (
        <p>
          <Button onClick={() => setShown(shown + ROWS_PER_STEP)}>
            Show more ({count(rows.length, 'row')} in total)
          </Button>
        </p>
      )}
    </>
  );
}
