// Changes of one or more machines.

import { Check, Clock, type LucideIcon, Network, Pencil, Route, Tag, Trash2, UserRound } from 'lucide-preact';
import { ApiError, call, path } from '../api';
import { withEdit } from '../edits';
import { DialogButton, type DialogProps, type Values, dialogItem } from '../form';
import { can, change, isLimited, live } from '../live';
import type { GetNodeResponse } from '../openapi';
import { words } from '../text';
import type { Machine } from '../types';
import { canTag } from '../users/list';
import { forEach, listed, named } from './bulk';
import { readTagFields, readUserOptions } from './choices';
import { editExpiry } from './expiry_dialog';
import { ownerOf, waitingRoutes } from './filter';
import { routeName, routesOf, withBothFamilies } from './routes';

interface Action {
  label: string;
  icon: LucideIcon;
  dialog: () => DialogProps;
  isDestructive?: boolean;
}

/** Returns the changes that the session may make to these machines. */
function actionsFor(machines: Machine[]): Action[] {
  const waiting = machines.filter((machine) => machine.awaitsApproval);
  const [canWrite, only] = [can('devices:core'), machines.length === 1 && machines[0]];
  const hasRoutes = only ? routesOf(only).length > 0 : machines.some((machine) => waitingRoutes(machine).length > 0);
  // A key that is limited to users or tags may only rename and tag, and remove machines that are approved.
  const isUnlimited = canWrite && !isLimited();
  const action = (label: string, icon: LucideIcon, dialog: Action['dialog']) => ({ label, icon, dialog });
  return [
    isUnlimited && waiting.length > 0 && action('Approve', Check, () => approve(waiting)),
    canWrite && only && action('Rename', Pencil, () => rename(only)),
    canWrite &&
      canTag() &&
      live.session?.assignableTags?.length !== 0 &&
      action('Edit tags', Tag, () => editTags(machines)),
    can('devices:routes') && hasRoutes && only && action('Edit routes', Route, () => editRoutes(only)),
    can('devices:routes') && hasRoutes && !only && action('Approve routes', Route, () => approveRoutes(machines)),
    isUnlimited && action('Key expiry', Clock, () => editExpiry(machines)),
    isUnlimited && only && action('Change address', Network, () => setAddress(only)),
    isUnlimited && only && ownerOf(only) && can('users:read') && action('Change owner', UserRound, () => move(only)),
    (isUnlimited || (canWrite && waiting.length === 0)) && {
      ...action('Remove', Trash2, () => remove(machines)),
      isDestructive: true,
    },
  ].filter((entry) => !!entry);
}

export const actionItems = (machines: Machine[]) =>
  actionsFor(machines).map(({ label, dialog, ...item }) => dialogItem(label, dialog, item));

export const ActionButtons = ({ machines }: { machines: Machine[] }) => (
  <div class="buttons">
    {actionsFor(machines).map(({ label, dialog, isDestructive }) => (
      <DialogButton key={label} kind={isDestructive ? 'destructive' : undefined} dialog={dialog}>
        {label}
      </DialogButton>
    ))}
  </div>
);

export const approve = (machines: Machine[]) => ({
  title: `Approve ${named(machines)}`,
  content: <p>These nodes will get the access that the policy allows: {listed(machines)}.</p>,
  action: forEach(machines, ({ id }) => [path`POST /v1/node/${id}/approve`]),
});

export const remove = (machines: Machine[]) => ({
  title: `Remove ${named(machines)}`,
  content: (
    <p>
      These nodes will lose access: {listed(machines)}. You can restore a node for seven days, unless it is ephemeral.
    </p>
  ),
  fields: [
    {
      name: 'stolen',
      label: 'Lost or stolen',
      type: 'checkbox' as const,
      hint: 'Removes the node permanently, and refuses new logins from its device.',
    },
  ],
  isDestructive: true,
  action: forEach(
    machines,
    ({ id }, { stolen }) => [stolen ? path`DELETE /v1/node/${id}/stolen` : path`DELETE /v1/node/${id}`],
    { warningsTitle: 'The thief can still get in' },
  ),
});

const rename = ({ id, givenName }: Machine) => ({
  title: `Rename ${givenName}`,
  isEdit: true,
  fields: [{ name: 'newName', label: 'Name', value: givenName, hint: 'This is also the name in MagicDNS.' }],
  action: ({ newName }: Values) => change(path`POST /v1/node/${id}/rename/${newName}`),
});

const setAddress = ({ id, givenName, ipAddresses }: Machine) => ({
  title: `Change the address of ${givenName}`,
  isEdit: true,
  submit: 'Save',
  fields: [
    {
      name: 'ipv4',
      label: 'IPv4 address',
      value: ipAddresses.find((address) => !address.includes(':')),
      hint: 'Open IPv4 connections will be dropped.',
    },
  ],
  action: ({ ipv4 }: Values) => change(path`POST /v2/device/${id}/ip`, { ipv4 }),
});

const move = ({ id, givenName, user }: Machine) => ({
  title: `Change the owner of ${givenName}`,
  isEdit: true,
  submit: 'Save',
  readFields() {
    const { data: options, error } = readUserOptions(user?.id);
    const hint = 'The node gets the same access as this user.';
    return { error, data: options && [{ name: 'user', label: 'Owner', options, value: user?.id, hint }] };
  },
  action: (values: Values) => change(path`POST /v1/node/${id}/user`, values),
});

function editTags(machines: Machine[]) {
  const before = machines.length === 1 ? machines[0].tags : [];
  const chosen = (values: Values) => ('tags' in values ? words(values.tags) : Object.keys(values));
  const send = forEach(machines, async ({ id }, values) => [
    path`POST /v1/node/${id}/tags`,
    { tags: await edited(id, 'tags', before, chosen(values)) },
  ]);
  return {
    isEdit: machines.length === 1,
    title: `${machines.length === 1 ? 'Tags for' : 'Add tags to'} ${named(machines)}`,
    submit: 'Save',
    content: <p class="quiet">A tagged node no longer belongs to a user and must keep at least one tag.</p>,
    readFields: () => readTagFields(before),
    async action(values: Values) {
      if (chosen(values).length === 0) throw new ApiError('Choose at least one tag.', 400, 'body.tags');
      await send(values);
    },
  };
}

export function editRoutes(machine: Machine) {
  const { id, givenName, availableRoutes, approvedRoutes } = machine;
  const field = (route: string) => ({
    name: route,
    label: routeName(route),
    type: 'checkbox' as const,
    value: approvedRoutes.includes(route),
    hint: availableRoutes.includes(route) ? '' : 'Not currently advertised.',
  });
  return {
    title: `Approved routes for ${givenName}`,
    isEdit: true,
    submit: 'Save',
    fields: routesOf(machine).map(field),
    action: async (values: Values) => {
      const chosen = Object.keys(values).flatMap(withBothFamilies);
      const routes = await edited(id, 'approvedRoutes', approvedRoutes, chosen);
      return change(path`POST /v1/node/${id}/approve_routes`, { routes });
    },
  };
}

/** Approves one route of a machine, or withdraws the approval. */
export async function setApproval({ id }: Machine, route: string, isApproved: boolean) {
  const [before, after] = isApproved ? [[], withBothFamilies(route)] : [withBothFamilies(route), []];
  return change(path`POST /v1/node/${id}/approve_routes`, {
    routes: await edited(id, 'approvedRoutes', before, after),
  });
}

const approveRoutes = (machines: Machine[]) => ({
  title: `Approve routes for ${named(machines)}`,
  submit: 'Approve',
  content: <p>This approves: {[...new Set(machines.flatMap(waitingRoutes).map(routeName))].join(', ')}.</p>,
  action: forEach(machines, async ({ id, availableRoutes, approvedRoutes }) => [
    path`POST /v1/node/${id}/approve_routes`,
    { routes: await edited(id, 'approvedRoutes', approvedRoutes, [...approvedRoutes, ...availableRoutes]) },
  ]),
});

/** Applies the difference between two lists to the current list, which another administrator may have changed. */
async function edited(id: string, field: 'tags' | 'approvedRoutes', before: string[], after: string[]) {
  const { node } = await call<GetNodeResponse>(path`GET /v1/node/${id}`);
  return withEdit(node[field], before, after);
}
