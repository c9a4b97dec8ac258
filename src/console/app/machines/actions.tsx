// Changes of one or more machines.

import { ApiError, asError, call, path } from '../api';
import { h } from '../dom';
import { DialogButton, type Values } from '../form';
import { can, change } from '../live';
import { count, some, words } from '../text';
import type { Machine } from '../types';
import { isExitRoute } from './filter';

/** Number of requests at a time; a browser has six connections, and the page needs some. */
const REQUESTS_MAX = 4;
const EXIT_ROUTES = ['0.0.0.0/0', '::/0'];

/** Method with path, and body. */
type Request = [string, object?];

export function MachineActions({ machines }: { machines: Machine[] }) {
  const waiting = machines.filter((machine) => machine.awaitsApproval);
  const [canWrite, only] = [can('devices:core'), machines.length === 1 && machines[0]];
  const hasRoutes = machines.some((it) => it.availableRoutes.length + it.approvedRoutes.length > 0);
  return (
    <div class="buttons">
      {canWrite && waiting.length > 0 && <DialogButton dialog={() => approve(waiting)}>Approve</DialogButton>}
      {canWrite && only && <DialogButton dialog={() => rename(only)}>Rename</DialogButton>}
      {canWrite && <DialogButton dialog={() => editTags(machines)}>Edit tags</DialogButton>}
      {can('devices:routes') && hasRoutes && (
        <DialogButton dialog={() => (only ? editRoutes(only) : approveRoutes(machines))}>Edit routes</DialogButton>
      )}
      {canWrite && <DialogButton dialog={() => editExpiry(machines)}>Key expiry</DialogButton>}
      {canWrite && <DialogButton dialog={() => remove(machines)}>Remove</DialogButton>}
    </div>
  );
}

const named = (machines: Machine[]) =>
  machines.length === 1 ? machines[0].givenName : count(machines.length, 'machine');

const listed = (machines: Machine[]) =>
  some(
    machines.map((machine) => machine.givenName),
    10,
  );

export const approve = (machines: Machine[]) => ({
  title: `Approve ${named(machines)}`,
  content: <p>The policy then applies to: {listed(machines)}.</p>,
  action: forEach(machines, ({ id }) => [path`POST /v1/node/${id}/approve`]),
});

export const remove = (machines: Machine[]) => ({
  title: `Remove ${named(machines)}`,
  content: <p>These lose their access and their addresses, and must log in again: {listed(machines)}.</p>,
  isDestructive: true,
  action: forEach(machines, ({ id }) => [path`DELETE /v1/node/${id}`]),
});

const rename = ({ id, givenName }: Machine) => ({
  title: `Rename ${givenName}`,
  fields: [{ name: 'newName', label: 'Name', value: givenName, hint: 'This is also the name in MagicDNS.' }],
  action: ({ newName }: Values) => change(path`POST /v1/node/${id}/rename/${newName.trim()}`),
});

function editTags(machines: Machine[]) {
  const isOne = machines.length === 1;
  const hint = 'Such as tag:web, tag:db. A machine with tags no longer belongs to a user.';
  return {
    title: `Tags of ${named(machines)}`,
    submit: 'Save',
    fields: [
      { name: 'tags', label: isOne ? 'Tags' : 'Tags to add', value: isOne ? machines[0].tags.join(', ') : '', hint },
    ],
    action: forEach(machines, async ({ id, tags }, values) => [
      path`POST /v1/node/${id}/tags`,
      { tags: await edited(id, 'tags', isOne ? tags : [], words(values.tags)) },
    ]),
  };
}

function editRoutes({ id, givenName, availableRoutes, approvedRoutes }: Machine) {
  const routes = new Set([...availableRoutes, ...approvedRoutes].map((it) => (isExitRoute(it) ? EXIT_ROUTES[0] : it)));
  const field = (route: string) => ({
    name: route,
    label: isExitRoute(route) ? 'Exit node' : route,
    type: 'checkbox' as const,
    value: approvedRoutes.includes(route),
    hint: availableRoutes.includes(route) ? '' : 'Not advertised at present.',
  });
  return {
    title: `Approved routes of ${givenName}`,
    submit: 'Save',
    fields: [...routes].map(field),
    action: async (values: Values) => {
      const chosen = Object.keys(values).flatMap((route) => (isExitRoute(route) ? EXIT_ROUTES : route));
      const routes = await edited(id, 'approvedRoutes', approvedRoutes, chosen);
      return change(path`POST /v1/node/${id}/approve_routes`, { routes });
    },
  };
}

const approveRoutes = (machines: Machine[]) => ({
  title: `Approve the routes of ${named(machines)}`,
  submit: 'Approve',
  content: <p>This approves: {[...new Set(machines.flatMap((it) => it.availableRoutes))].join(', ')}.</p>,
  action: forEach(machines, async ({ id, availableRoutes, approvedRoutes }) => [
    path`POST /v1/node/${id}/approve_routes`,
    { routes: await edited(id, 'approvedRoutes', approvedRoutes, [...approvedRoutes, ...availableRoutes]) },
  ]),
});

function editExpiry(machines: Machine[]) {
  const options: [string, string][] = [
    ['disable', 'Never expire'],
    ['enable', 'Expire after the key duration of the tailnet'],
    ['now', 'Expire now, and require a new login'],
  ];
  return {
    title: `Key expiry of ${named(machines)}`,
    submit: 'Save',
    fields: [{ name: 'expiry', label: 'Expiry', options }],
    action: forEach(machines, ({ id }, { expiry }) =>
      expiry === 'enable'
        ? [path`POST /v2/device/${id}/key`, { keyExpiryDisabled: false }]
        : [path`POST /v1/node/${id}/expire`, expiry === 'disable' ? { disableExpiry: true } : {}],
    ),
  };
}

/** Applies the difference between two lists to the current list, which another administrator may have changed. */
async function edited(id: string, field: 'tags' | 'approvedRoutes', before: string[], after: string[]) {
  const { node } = await call<{ node: Machine }>(path`GET /v1/node/${id}`);
  const kept = node[field].filter((item) => after.includes(item) || !before.includes(item));
  return [...new Set([...kept, ...after.filter((item) => !before.includes(item))])];
}

/** Returns an action that sends a request for each machine. If it is repeated, it skips those that are done. */
function forEach(machines: Machine[], request: (machine: Machine, values: Values) => Request | Promise<Request>) {
  const done = new Set<string>();
  return async (values: Values) => {
    const [queue, failures] = [[...machines], [] as [Machine, ApiError][]];
    const work = async () => {
      for (let machine; (machine = queue.shift()); ) {
        const key = JSON.stringify([machine.id, values]);
        if (done.has(key)) continue;
        try {
          const [line, body] = await request(machine, values);
          // The list is loaded again only after the last requests.
          await (queue.length < REQUESTS_MAX ? change(line, body) : call(line, { body }));
          done.add(key);
        } catch (error) {
          failures.push([machine, asError(error)]);
        }
      }
    };
    await Promise.all(Array.from({ length: REQUESTS_MAX }, work));
    if (failures.length === 0) return;
    const [[, first], failed] = [failures[0], failures.map(([machine]) => machine)];
    const scope = machines.length > 1 ? `failed for ${failed.length} of ${machines.length} (${listed(failed)}): ` : '';
    throw new ApiError(scope + first.message, first.status, first.location);
  };
}
