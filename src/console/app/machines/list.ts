// Machines as the pages read them: a page of a search, or single ones.

import { send } from '../api';
import { type Resource, can, read, refresh } from '../live';
import type { FoundNode, SearchNodesResponse } from '../openapi';
import type { Machine } from '../types';

/** Number of IDs in one request, whose URL must stay short. */
export const IDS_PER_REQUEST = 200;
/** Time after which a machine that no page asks for is no longer loaded. */
const WANTED_MS = 10_000;
const SUGGESTIONS_MAX = 100;
const BY_ID = 'machines by ID';
const NONE: Machine[] = [];

/** Parameters of `GET /inventory`. */
export interface Search {
  q?: string;
  sort?: string;
  descending?: boolean;
  limit?: number;
  after?: string;
  facets?: boolean;
}

export type Found = Omit<SearchNodesResponse, 'nodes'> & { machines: Machine[] };

export function searchPath(search: Search) {
  const given = Object.entries(search).filter(([, value]) => value);
  return `/v1/inventory?${new URLSearchParams(given.map(([name, value]) => [name, `${value}`]))}`;
}

const machineOf = ({ node, device }: FoundNode) => ({ ...node, device: device ?? undefined }) as Machine;

async function load(path: string, followsProbe = true): Promise<Found> {
  const { nodes, ...counts }: SearchNodesResponse = await (await send(`GET ${path}`, { followsProbe })).json();
  return { ...counts, machines: nodes.map(machineOf) };
}

/** Requests the machines of a search once. */
export const findMachines = async (search: Search) => (await load(searchPath(search), false)).machines;

export const readPage = (search: Search) =>
  read<Found>(searchPath(search), false, async (path) => ({ data: await load(path) }));

/** Returns the machines of a search; none if the session may not read machines. */
export function readFound(search: Search): Resource<Machine[]> {
  if (!can('devices:core:read')) return { data: NONE };
  const { data, error } = readPage(search);
  return { data: data?.machines, error };
}

/** Returns the first names of machines and the most frequent tags, for a field that takes one. */
export function readSuggestions() {
  const { data, error } = can('devices:core:read') ? readPage({ limit: SUGGESTIONS_MAX, facets: true }) : {};
  return {
    names: data?.machines.map((machine) => machine.givenName) ?? [],
    tags: Object.keys(data?.facets?.tags ?? {}),
    isLoading: can('devices:core:read') && !data && !error,
  };
}

/** Times at which pages last asked for the machines with these IDs. */
const wanted = new Map<string, number>();

/** Returns the machine with an ID, or null if there is none. The machines of a page are loaded together. */
export function readMachine(id: string): Resource<Machine | null> {
  if (!can('devices:core:read') || !/^\d{1,19}$/.test(id)) return { data: null };
  if (!wanted.has(id)) refresh(BY_ID);
  wanted.set(id, performance.now());
  const { data, error } = read(BY_ID, false, loadWanted);
  return { data: data?.get(id), error };
}

async function loadWanted() {
  // The page that is being drawn may ask for more.
  await Promise.resolve();
  const newest = Math.max(...wanted.values());
  wanted.forEach((at, id) => newest - at > WANTED_MS && wanted.delete(id));
  const ids = [...wanted.keys()];
  const data = new Map<string, Machine | null>(ids.map((id) => [id, null]));
  for (let start = 0; start < ids.length; start += IDS_PER_REQUEST) {
    const { machines } = await load(searchPath({ q: `id:${ids.slice(start, start + IDS_PER_REQUEST)}` }));
    machines.forEach((machine) => data.set(machine.id, machine));
  }
  return { data };
}

/** Returns the name of the machine with an ID, as far as the session may read it. */
export const machineName = (id: string) => readMachine(id).data?.givenName ?? `node ${id}`;
