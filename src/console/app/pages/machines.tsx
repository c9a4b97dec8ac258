// List of machines, with its filters and the actions for a selection.

import '../machines/machines.css';
import { Check, Download, MonitorSmartphone, Plus, SearchX } from 'lucide-preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { asError } from '../api';
import { download } from '../download';
import { DialogButton, openDialog } from '../form';
import { type Resource, can, live } from '../live';
import { ActionButtons } from '../machines/actions';
import { openAddDevice } from '../machines/add';
import { Checklist } from '../machines/checklist';
import { toCsv } from '../machines/csv';
import { Details } from '../machines/details';
import { type Facet, chosenValues, facetsOf, toggled, withLocalDays } from '../machines/facets';
import { type Found, IDS_PER_REQUEST, type Search, findMachines, readFound, readPage } from '../machines/list';
import { cleanUp } from '../machines/prune';
import { MachineTable, SORT_ORDERS } from '../machines/table';
import { Menu } from '../menu';
import { parameter, route, setParameters } from '../route';
import { useSettled } from '../settled';
import type { Order } from '../table';
import { count, grouped } from '../text';
import type { Machine } from '../types';
import { Button, Empty, Loaded, Message, Notice, Page, Search as SearchField } from '../ui';
import { DELETED, DeletedLink, DeletedNodes } from '../undo/deleted';

const PAGE_SIZE = 100;

export function Machines() {
  const { id } = route();
  if (id === DELETED) return <DeletedNodes />;
  return id ? <Details id={id} /> : <List />;
}

/** The page that is shown, and the means to choose another one. */
interface Listing {
  search: Search;
  /** The last response, which stays while the next one loads. */
  page: Found;
  /** True if `page` belongs to what the user has typed and chosen. */
  isCurrent: boolean;
  /** Reason why the query is invalid. */
  error?: string;
  order: Order;
  /** Values of `after` that lead to this page. */
  cursors: string[];
}

// The address has the filter, the order and the page, so that the browser can return to them.
const setQuery = (q: string) => setParameters({ q, page: '' });
const setOrder = ({ column, isDescending }: Order) =>
  setParameters({ sort: SORT_ORDERS[column], descending: isDescending ? 'true' : '', page: '' });
const setCursors = (cursors: string[]) => (setParameters({ page: cursors.join('.') }), scrollTo(0, 0));

function useListing(): Resource<Listing> {
  const column = Object.keys(SORT_ORDERS).find((name) => SORT_ORDERS[name] === parameter('sort')) ?? 'Node';
  const order = { column, isDescending: !!parameter('descending') };
  const q = useSettled(parameter('q'));
  const search = { q: withLocalDays(q), sort: SORT_ORDERS[order.column], descending: order.isDescending };
  const cursors = parameter('page').split('.').filter(Boolean);
  const { data, error } = readPage({ ...search, limit: PAGE_SIZE, after: cursors.at(-1), facets: true });
  const invalid = error?.location === 'query.q' ? error.message : undefined;
  const last = useRef(data);
  // A link can have an invalid query, and the filters must then appear.
  last.current = data ?? last.current ?? (invalid ? readPage({ limit: 1, facets: true }).data : undefined);
  const isCurrent = !!data && q === parameter('q');
  const page = last.current;
  const isEmptied = data?.machines.length === 0 && cursors.length > 0;
  useEffect(() => void ((isEmptied || error?.location === 'query.after') && setCursors(cursors.slice(0, -1))));
  return {
    data: page && { search, page, isCurrent, error: invalid, order, cursors },
    error: invalid ? undefined : error,
  };
}

function List() {
  const listing = useListing();
  const total = listing.data?.page.facets!.total;
  const actions = (
    <>
      <DeletedLink kind="node" />
      {can('devices:core') && !!total && <DialogButton dialog={cleanUp}>Clean up</DialogButton>}
      {!live.session?.tailnetState && (
        <Button kind="primary" icon={Plus} onClick={openAddDevice}>
          Add node
        </Button>
      )}
    </>
  );
  const show = (data: Listing) => (
    <>
      {!parameter('q') && data.page.machines.length === total && <Checklist machines={data.page.machines} />}
      {total ? (
        <Overview {...data} />
      ) : (
        <Empty icon={MonitorSmartphone} title="No nodes yet">
          Nodes appear here when they join the tailnet.
        </Empty>
      )}
    </>
  );
  return (
    <Page title="Nodes" actions={actions}>
      <Loaded from={listing} show={show} />
    </Page>
  );
}

/** Returns the machines with these IDs that match a query. */
function readAmong(ids: string[], q = ''): Resource<Machine[]> {
  if (ids.length === 0) return { data: [] };
  const wanted = new Set(ids);
  const { data, error } = readFound({ q: ids.length > IDS_PER_REQUEST ? q : `${q} id:${ids}` });
  return { data: data?.filter((machine) => wanted.has(machine.id)), error };
}

function useSelection({ search, page, isCurrent }: Listing) {
  const [selected, setSelected] = useState(new Set<string>());
  // An action applies to the selected machines of all pages, but never to one that the filter hides.
  const here = page.machines.filter((machine) => selected.has(machine.id));
  const mayBeElsewhere = isCurrent && page.matching > page.machines.length ? [...selected] : [];
  const elsewhere = readAmong(
    mayBeElsewhere.filter((id) => !here.some((machine) => machine.id === id)),
    search.q,
  );
  const chosen = isCurrent && elsewhere.data ? [...here, ...elsewhere.data] : [];
  const select = (some: Machine[], isSelected: boolean) => {
    const next = new Set(selected);
    some.forEach(({ id }) => (isSelected ? next.add(id) : next.delete(id)));
    setSelected(!isSelected && some === page.machines ? new Set() : next);
  };
  const selectMatching = async () => select(await findMachines(search), true);
  return { selected, chosen, select, selectMatching, loadError: elsewhere.error };
}

function Overview(listing: Listing) {
  const { search, page, error, order } = listing;
  const query = parameter('q');
  const { selected, chosen, select, selectMatching, loadError } = useSelection(listing);
  const machines = error ? [] : page.machines;
  const hasMore = machines.every(({ id }) => selected.has(id)) && chosen.length > 0 && chosen.length < page.matching;
  const exportShown = async () =>
    exportCsv(chosen.length > 0 ? chosen : await findMachines({ ...search, q: withLocalDays(query) }));
  const clear = <Button onClick={() => setQuery('')}>Clear the filter</Button>;
  return (
    <>
      <div class="toolbar machine-filters">
        <SearchField label="Search" hint="Name, address, user:alice, tag:web" value={query} onChange={setQuery} />
        {facetsOf(page.facets!).map((facet) => (
          <FilterMenu key={facet.key} facet={facet} query={query} />
        ))}
      </div>
      <div class="toolbar machine-selection">
        <span role="status" class={error ? 'error' : 'quiet'}>
          {error ?? summary(page, chosen)}
        </span>
        {hasMore && <Button onClick={orReport(selectMatching)}>Select all {grouped(page.matching)}</Button>}
        {chosen.length > 0 && <ActionButtons machines={chosen} />}
        {machines.length > 0 && (
          <Button icon={Download} onClick={orReport(exportShown)}>
            Export CSV
          </Button>
        )}
      </div>
      {loadError && !live.outage && (
        <Notice tone="bad">
          <Message text={`The selected nodes of other pages could not be loaded: ${loadError.message}`} />
        </Notice>
      )}
      {machines.length > 0 && (
        <MachineTable machines={machines} order={order} onSort={setOrder} selected={selected} select={select} />
      )}
      {(error || page.matching === 0) && <Empty icon={SearchX} title="No matching nodes" action={clear} />}
      {!error && page.matching > machines.length && <Pager {...listing} />}
    </>
  );
}

function Pager({ page: { offset, machines, matching, next }, cursors, isCurrent }: Listing) {
  return (
    <div class="toolbar pager">
      {cursors.length > 0 && <Button onClick={() => setCursors(cursors.slice(0, -1))}>Previous page</Button>}
      {next && <Button onClick={() => isCurrent && setCursors([...cursors, next])}>Next page</Button>}
      {machines.length > 0 && (
        <span class="quiet">
          {grouped(offset + 1)} to {grouped(offset + machines.length)} of {grouped(matching)}
        </span>
      )}
    </div>
  );
}

function summary({ matching, connected, outdated, facets }: Found, chosen: Machine[]) {
  const { total } = facets!;
  const part = chosen.length > 0 ? `${grouped(chosen.length)} selected` : `${grouped(connected)} connected`;
  const note = outdated > 0 && chosen.length === 0 ? `, ${grouped(outdated)} outdated` : '';
  return `${matching < total ? `${grouped(matching)} of ` : ''}${count(total, 'node')}, ${part}${note}`;
}

/** Shows the error of a request that no dialog has made. */
const orReport = (action: () => Promise<unknown>) => () =>
  action().catch((error) =>
    openDialog({ title: 'The nodes could not be loaded', content: <Message text={asError(error).message} /> }),
  );

function FilterMenu({ facet: { title, key, choices }, query }: { facet: Facet; query: string }) {
  const chosen = chosenValues(query, key);
  const items = choices.map(({ value, label, count }) => ({
    label,
    note: count,
    icon: chosen.includes(value) ? Check : undefined,
    onSelect: () => setQuery(toggled(query, key, value)),
  }));
  return (
    <Menu label={`Filter by ${title} ${chosen.length || ''}`.trim()} items={items}>
      {title} {chosen.length > 0 && <span class="counter">{chosen.length}</span>}
    </Menu>
  );
}

const exportCsv = (machines: Machine[]) => download('nodes.csv', new Blob([toCsv(machines)], { type: 'text/csv' }));
