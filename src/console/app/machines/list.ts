// List of all machines, which several pages use.

import { type Resource, can, read } from '../live';
import type { Device, Machine } from '../types';
import { markOutdated } from './versions';

let joined: { nodes?: object; devices?: object; machines?: Machine[] } = {};

/** Returns the machines by name. API v2 is slower and adds its details later. */
export function readMachines(): Resource<Machine[]> {
  if (!can('devices:core:read')) return { data: NONE };
  const { data: nodes, error } = read<{ nodes: Machine[] }>('/v1/node');
  const details = nodes && read<{ devices: Device[] }>('/v2/tailnet/-/devices?fields=all');
  const devices = details?.data;
  if (nodes !== joined.nodes || devices !== joined.devices) {
    const byId = new Map(devices?.devices.map((device) => [device.id, device]));
    const machines = nodes?.nodes.map((node) => ({ ...node, device: byId.get(node.id) }));
    markOutdated(machines ?? []);
    joined = { nodes, devices, machines: machines?.sort((a, b) => (a.givenName < b.givenName ? -1 : 1)) };
  }
  // A key that is limited to users or tags has no access to API v2.
  return { data: joined.machines, error: error ?? (details?.error?.status === 403 ? undefined : details?.error) };
}

const NONE: Machine[] = [];
const names = new WeakMap<Machine[], Map<string, string>>();

/** Returns the name of the machine with an id, as far as the session may read it. */
export function machineName(id: string) {
  const machines = readMachines().data ?? NONE;
  if (!names.has(machines)) names.set(machines, new Map(machines.map((one) => [one.id, one.givenName])));
  return names.get(machines)?.get(id) ?? `machine ${id}`;
}
