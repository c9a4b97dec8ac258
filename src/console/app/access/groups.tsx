// Groups for which users can ask.

import { Pencil, Trash2, UserPlus } from 'lucide-preact';
import { useEffect } from 'preact/hooks';
import { ApiError, asError, call, path } from '../api';
import { withEdit } from '../edits';
import { DialogButton, type Field, type Values, dialogItem, openDialog, showWarnings } from '../form';
import { chips } from '../keys/tables';
import { can, change } from '../live';
import { Menu } from '../menu';
import type { AccessRequest, ListRequestableGroupsResponse, RequestableGroup as Group } from '../openapi';
import { blame, durationIn, userField } from '../pickers';
import { listField, picked } from '../policy/picker';
import { parameter, setParameters } from '../route';
import { Table } from '../table';
import { shortDuration, withPolicyLine } from '../text';
import type { User } from '../types';
import { Chip } from '../ui';
import { readUsers } from '../users/list';

const DEFAULT_MS = 3_600_000;

export function RequestableGroups({ groups }: { groups: Group[] }) {
  const users = (can('policy_file') && readUsers().data?.users) || [];
  const linked = groups.find((group) => group.canRequest && group.name === parameter('request'));
  useEffect(() => {
    if (!linked) return;
    setParameters({ request: '' });
    openDialog(request(linked));
  }, [linked?.name]);
  const columns = {
    Group: (group: Group) => [<Chip text={group.name} />, <small>{group.description}</small>],
    'Maximum duration': (group: Group) => shortDuration(group.maxDurationMs),
    ...(can('policy_file:read') && {
      Requesters: (group: Group) => chips(group.requesters),
      Approvers: (group: Group) =>
        group.approvers.length > 0 ? chips(group.approvers) : 'Anyone who can edit the policy',
    }),
  };
  function actions(group: Group) {
    const items = [
      users.length > 0 && dialogItem('Add user temporarily', () => grant(group, users), { icon: UserPlus }),
      dialogItem('Edit', () => edit(group), { icon: Pencil }),
      dialogItem('Stop requests', () => remove(group), { icon: Trash2, isDestructive: true }),
    ];
    return [
      group.canRequest && (
        <DialogButton about={group.name} dialog={() => request(group)}>
          Request
        </DialogButton>
      ),
      can('policy_file') && <Menu label={`Actions for ${group.name}`} items={items} />,
    ];
  }
  const empty = can('policy_file:read')
    ? 'No groups can be requested yet.'
    : 'There are no groups that you can request.';
  return <Table rows={groups} columns={columns} id={(group) => group.name} actions={actions} empty={empty} />;
}

const termsFields = ({ maxDurationMs }: Group): Field[] => [
  { name: 'reason', label: 'Reason', hint: 'Shown to the approver and recorded in the audit log.' },
  {
    name: 'time',
    label: 'Duration',
    value: shortDuration(Math.min(maxDurationMs, DEFAULT_MS)),
    hint: `For example, 30m or 2h; at most ${shortDuration(maxDurationMs)}.`,
  },
];

const termsOf = (group: Group, values: Values) => ({
  group: group.name,
  reason: values.reason,
  durationMs: durationIn(values, 'time'),
});

export const blameTime = blame(({ message }) => message.includes('must be between 1 second') && 'time');

const request = (group: Group) => ({
  title: `Request ${group.name}`,
  submit: 'Request',
  fields: termsFields(group),
  action: (values: Values) => change('POST /v1/access/request', termsOf(group, values)).catch(blameTime),
});

const grant = (group: Group, users: User[]) => ({
  title: `Add a user to ${group.name}`,
  submit: 'Add user',
  fields: [userField(users, 'Type to search.'), ...termsFields(group)],
  async action(values: Values) {
    const found = users.filter((user) => user.name === values.user);
    if (found.length !== 1) throw new ApiError('the name must match exactly one user', 400, 'body.user');
    const body = { user: found[0].id, ...termsOf(group, values) };
    const { warnings } = await change<AccessRequest>('POST /v1/access/grant', body).catch(blameTime);
    showWarnings('The user has access', warnings);
  },
});

const load = async (name: string) =>
  (await call<ListRequestableGroupsResponse>('GET /v1/access/group')).groups.find((group) => group.name === name);

function groupFields(old?: Group): Field[] {
  // The names of an identity provider's groups can contain spaces.
  const parties = (name: 'requesters' | 'approvers', label: string, hint: string) =>
    listField({ name, label, hint, isOptional: true }, old?.[name] ?? [], []);
  return [
    parties('requesters', 'Requesters', 'Users or groups, or autogroup:member for everyone. Press Enter after each.'),
    parties(
      'approvers',
      'Approvers',
      'Anyone who can edit the policy can also approve. No one can approve their own request.',
    ),
    {
      name: 'time',
      label: 'Maximum duration',
      value: shortDuration(old?.maxDurationMs ?? DEFAULT_MS),
      hint: 'Up to 30d.',
    },
    { name: 'description', label: 'Description', value: old?.description, isOptional: true },
  ];
}

const save = (name: string, body: object) =>
  change(path`PUT /v1/access/group/${name}`, body).catch((thrown) => {
    const { message, status, location } = asError(thrown);
    return blameTime(new ApiError(withPolicyLine(message), status, location));
  });

/** Returns the dialog that makes one of `names` requestable. */
export const declare = (names: string[]) => ({
  title: 'Make a group requestable',
  submit: 'Save',
  fields: [
    { name: 'name', label: 'Group', suggestions: names, hint: 'A group that the policy defines.' },
    ...groupFields(),
  ],
  async action(values: Values) {
    const { name, requesters, approvers, description } = values;
    const maxDurationMs = durationIn(values, 'time');
    if (await load(name)) throw new ApiError(`${name} is already requestable. Edit that group instead.`, 409, 'name');
    await save(name, { requesters: picked(requesters), approvers: picked(approvers), maxDurationMs, description });
  },
});

const edit = (shown: Group) => ({
  title: `Edit ${shown.name}`,
  submit: 'Save',
  isEdit: true,
  fields: groupFields(shown),
  async action(values: Values, edited: Set<string>) {
    const current = await load(shown.name);
    if (!current) throw new ApiError(`Another administrator has stopped the requests for ${shown.name}.`);
    await save(shown.name, {
      requesters: withEdit(current.requesters, shown.requesters, picked(values.requesters)),
      approvers: withEdit(current.approvers, shown.approvers, picked(values.approvers)),
      maxDurationMs: edited.has('time') ? durationIn(values, 'time') : current.maxDurationMs,
      description: edited.has('description') ? values.description : current.description,
    });
  },
});

const remove = ({ name }: Group) => ({
  title: `Stop requests for ${name}`,
  content: <p>This revokes all requests for this group and the access they grant. The group stays in the policy.</p>,
  action: () => change(path`DELETE /v1/access/group/${name}`),
});
