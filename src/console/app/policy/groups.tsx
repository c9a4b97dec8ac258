// Groups of the draft, and the form that changes one.

import { Plus, UsersRound } from 'lucide-preact';
import { useState } from 'preact/hooks';
import { ApiError } from '../api';
import { DialogButton, type DialogProps, type Values, dialogItem } from '../form';
import { can } from '../live';
import { Menu } from '../menu';
import { Table } from '../table';
import { count } from '../text';
import { Empty, Search } from '../ui';
import { readGroups } from '../users/list';
import { checkEntry } from './check';
import { DRAFT_NOTE, type FormsProps, Names, removeItem } from './forms';
import { addEntry, setStrings } from './hujson';
import type { Group } from './summary';
import { listField, picked } from './picker';

const MEMBERS_MAX = 5;

export function GroupForms(props: FormsProps) {
  const { summary, edit, showLine } = props;
  const [query, setQuery] = useState('');
  const rows = summary.groups.filter((group) =>
    [group.name, ...group.members].join().toLowerCase().includes(query.toLowerCase()),
  );
  const saved = readGroups().data;
  const uses = ({ name }: Group) => saved?.find((group) => group.name === name)?.uses.length;
  const usesText = (group: Group) =>
    uses(group) === undefined ? saved && <span class="quiet">Only in the draft</span> : count(uses(group)!, 'place');
  const columns = {
    Group: {
      cell: (group: Group) => [<strong>{group.name}</strong>, <small>{group.comment}</small>],
      key: (group: Group) => group.name,
    },
    Members: {
      cell: (group: Group) => (group.members.length > 0 ? <Names names={group.members} max={MEMBERS_MAX} /> : 'None'),
      key: (group: Group) => group.members.length,
    },
    ...(can('users:read') && { 'Saved uses': { cell: usesText, key: (group: Group) => uses(group) ?? 0 } }),
  };
  const actions = (group: Group) => {
    const warning =
      !!uses(group) &&
      `The saved policy and the settings use the group in ${count(uses(group)!, 'place')}, which you must change too.`;
    const items = [
      edit && dialogItem('Edit members', () => groupDialog(props, group)),
      { label: 'Show in the text', onSelect: () => showLine(group.line) },
      removeItem(props, `Remove ${group.name}`, ['groups', group.name], warning),
    ];
    return <Menu label={`Actions for ${group.name}`} items={items} />;
  };
  const empty = (
    <Empty icon={UsersRound} title={query ? 'No groups match' : 'The policy defines no groups'}>
      A group gives several users the same access.
    </Empty>
  );
  return (
    <>
      <div class="toolbar">
        <Search label="Filter groups" hint="Filter by group or member" value={query} onChange={setQuery} />
        {edit && (
          <DialogButton icon={Plus} dialog={() => groupDialog(props)}>
            Add group
          </DialogButton>
        )}
      </div>
      <Table rows={rows} columns={columns} actions={actions} id={(group) => group.name} empty={empty} />
    </>
  );
}

function groupDialog({ text, summary, directory, edit }: FormsProps, group?: Group): DialogProps {
  const hint = 'Users, such as alice@. Press Enter after each.';
  const members = listField(
    { name: 'members', label: 'Members', hint, isOptional: true },
    group?.members ?? [],
    directory.users,
  );
  async function action(values: Values) {
    const key = group?.name ?? `group:${values.name.replace(/^group:/, '')}`;
    if (!group && summary.groups.some((other) => other.name === key))
      throw new ApiError(`${key} already exists`, 409, 'name');
    const value = picked(values.members);
    const next = group ? setStrings(text, ['groups', key], value) : addEntry(text, 'groups', { key, value });
    await checkEntry(next, ['groups', key], (path) => (path.length > 0 ? 'members' : 'name'));
    edit!(next);
  }
  return {
    title: group ? `Members of ${group.name}` : 'Add group',
    content: DRAFT_NOTE,
    fields: group ? [members] : [{ name: 'name', label: 'Name', hint: 'For example, engineering.' }, members],
    isEdit: !!group,
    submit: group ? 'Update draft' : 'Add to draft',
    action,
  };
}
