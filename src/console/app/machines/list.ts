// List of all machines, which several pages use.

import { send } from '../api';
import { type Resource, can, isLimited, read } from '../live';
import type { ListNodeChangesResponse, NodeChunk } from '../openapi';
import type { Machine } from '../types';

interface Inventory {
  chunks: NodeChunk[];
  machines: Machine[];
}

/** Returns the machines by name. A key that is limited to users or tags gets them without their details. */
export function readMachines(): Resource<Machine[]> {
  if (!can('devices:core:read')) return { data: NONE };
  if (isLimited()) return read<Machine[]>('/v1/node', false, loadOwn);
  const { data, error } = read<Inventory>('/v1/inventory', false, loadChanges);
  return { data: data?.machines, error };
}

const byName = (machines: Machine[]) => machines.sort((a, b) => (a.givenName < b.givenName ? -1 : 1));

const loadOwn = async (path: string) => ({ data: byName((await (await send(`GET ${path}`)).json()).nodes) });

/** Loads only the chunks of the list that have changed. */
async function loadChanges(path: string, earlier: Inventory = { chunks: [], machines: [] }) {
  const response = await send(`POST ${path}`, {
    body: { known: earlier.chunks.map((chunk) => chunk.digest) },
    isRead: true,
    followsProbe: true,
  });
  const { added, removed }: ListNodeChangesResponse = await response.json();
  if (added.length + removed.length === 0) return { data: earlier };
  const outdated = new Set(removed);
  const chunks = [...earlier.chunks.filter((chunk) => !outdated.has(chunk.digest)), ...added];
  const machines = chunks.flatMap((chunk) => chunk.nodes).map(({ node, device }) => ({ ...node, device }) as Machine);
  return { data: { chunks, machines: byName(machines) } };
}

const NONE: Machine[] = [];
const names = new WeakMap<Machine[], Map<string, string>>();

/** Returns the name of the machine with an id, as far as the session may read it. */
export function machineName(id: string) {
  const machines = readMachines().data ?? NONE;
  if (!names.has(machines)) names.set(machines, new Map(machines.map((one) => [one.id, one.givenName])));
  return names.get(machines)?.get(id) ?? `node ${id}`;
}
