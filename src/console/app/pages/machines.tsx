// List of machines, with its filters and the actions for a selection.

import '../machines/machines.css';
import { Check, Download, MonitorSmartphone, Plus, SearchX } from 'lucide-preact';
import { useMemo, useState } from 'preact/hooks';
import { asError } from '../api';
import { download } from '../download';
import { DialogButton } from '../form';
import { can, live } from '../live';
import { ActionButtons } from '../machines/actions';
import { openAddDevice } from '../machines/add';
import { Checklist } from '../machines/checklist';
import { toCsv } from '../machines/csv';
import { Details } from '../machines/details';
import { type Facet, chosenValues, facetsOf, toggled } from '../machines/facets';
import { isConnected, parseFilter } from '../machines/filter';
import { readMachines } from '../machines/list';
import { cleanUp } from '../machines/prune';
import { MachineTable, SORT_KEYS } from '../machines/table';
import { Menu } from '../menu';
import { parameter, route, setParameters } from '../route';
import { type Order, sorted } from '../table';
import { count, grouped } from '../text';
import type { Machine } from '../types';
import { Button, Empty, Loaded, Page, Search } from '../ui';
import { DELETED, DeletedLink, DeletedNodes } from '../undo/deleted';

export function Machines() {
  const [{ id }, machines] = [route(), readMachines()];
  if (id === DELETED) return <DeletedNodes />;
  if (id) return <Details id={id} machines={machines} />;
  const actions = (
    <>
      <DeletedLink kind="node" />
      {can('devices:core') && !!machines.data?.length && <DialogButton dialog={cleanUp}>Clean up</DialogButton>}
      {!live.session?.tailnetState && (
        <Button kind="primary" icon={Plus} onClick={openAddDevice}>
          Add node
        </Button>
      )}
    </>
  );
  const show = (all: Machine[]) => (
    <>
      {!parameter('q') && <Checklist machines={all} />}
      {all.length > 0 ? (
        <Overview all={all} />
      ) : (
        <Empty icon={MonitorSmartphone} title="No nodes yet">
          Nodes appear here when they join the tailnet.
        </Empty>
      )}
    </>
  );
  return (
    <Page title="Nodes" actions={actions}>
      <Loaded from={machines} show={show} />
    </Page>
  );
}

function Overview({ all }: { all: Machine[] }) {
  const query = parameter('q');
  const [order, setOrder] = useState<Order>({ column: 'Node' });
  // Sorting takes longer than filtering, so it does not depend on the query.
  const ordered = useMemo(() => sorted(all, SORT_KEYS[order.column], order.isDescending), [all, order]);
  const { machines, error } = useMemo(() => search(ordered, query), [ordered, query]);
  const facets = useMemo(() => facetsOf(all), [all]);
  const [selected, setSelected] = useState(new Set<string>());
  // An action never applies to a machine that the filter hides.
  const chosen = useMemo(() => machines.filter((machine) => selected.has(machine.id)), [machines, selected]);
  const select = (some: Machine[], isSelected: boolean) => {
    const next = new Set(selected);
    some.forEach(({ id }) => (isSelected ? next.add(id) : next.delete(id)));
    setSelected(next);
  };
  const clear = <Button onClick={() => setParameters({ q: '' })}>Clear the filter</Button>;
  return (
    <>
      <div class="toolbar machine-filters">
        <Search
          label="Search"
          hint="Name, address, user:alice, tag:web"
          value={query}
          onChange={(q) => setParameters({ q })}
        />
        {facets.map((facet) => (
          <FilterMenu key={facet.key} facet={facet} query={query} />
        ))}
      </div>
      <div class="toolbar machine-selection">
        <span role="status" class={error ? 'error' : 'quiet'}>
          {error ?? summary(all, machines, chosen)}
        </span>
        {chosen.length > 0 && <ActionButtons machines={chosen} />}
        {machines.length > 0 && (
          <Button icon={Download} onClick={() => exportCsv(chosen.length > 0 ? chosen : machines)}>
            Export CSV
          </Button>
        )}
      </div>
      {machines.length > 0 ? (
        <MachineTable machines={machines} order={order} onSort={setOrder} selected={selected} select={select} />
      ) : (
        <Empty icon={SearchX} title="No matching nodes" action={clear} />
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

function summary(all: Machine[], shown: Machine[], chosen: Machine[]) {
  const number = ({ length }: Machine[]) => grouped(length);
  const part = chosen.length > 0 ? `${number(chosen)} selected` : `${number(shown.filter(isConnected))} connected`;
  const outdated = shown.filter((machine) => machine.recommendedVersion);
  const note = outdated.length > 0 && chosen.length === 0 ? `, ${number(outdated)} outdated` : '';
  return `${shown.length < all.length ? `${number(shown)} of ` : ''}${count(all.length, 'node')}, ${part}${note}`;
}

function FilterMenu({ facet: { title, key, choices }, query }: { facet: Facet; query: string }) {
  const chosen = chosenValues(query, key);
  const items = choices.map(({ value, label, count }) => ({
    label,
    note: count,
    icon: chosen.includes(value) ? Check : undefined,
    onSelect: () => setParameters({ q: toggled(query, key, value) }),
  }));
  return (
    <Menu label={`Filter by ${title} ${chosen.length || ''}`.trim()} items={items}>
      {title} {chosen.length > 0 && <span class="counter">{chosen.length}</span>}
    </Menu>
  );
}

const exportCsv = (machines: Machine[]) => download('nodes.csv', new Blob([toCsv(machines)], { type: 'text/csv' }));
