// Groups of the draft, and the form that changes one.

import { Plus, UsersRound } from 'lucide-preact';
import { useState } from 'preact/hooks';
import { ApiError } from '../api';
import { DialogButton, type DialogProps, type Values, dialogItem } from '../form';
import { Menu } from '../menu';
import { Table } from '../table';
import { count } from '../text';
import { Empty, Search } from '../ui';
import { checkEntry } from './check';
import { DRAFT_NOTE, type FormsProps, Names, removeItem } from './forms';
import { addEntry, setStrings } from './hujson';
import type { Group } from './outline';
import { listField, picked } from './picker';

const MEMBERS_MAX = 5;

export function GroupForms(props: FormsProps) {
  const { outline, edit, showLine } = props;
  const [query, setQuery] = useState('');
  const rows = outline.groups.filter((it) =>
    [it.name, ...it.members].join().toLowerCase().includes(query.toLowerCase()),
  );
  const uses = ({ name }: Group) =>
    outline.rules.filter((rule) => rule.src.includes(name) || rule.targets.some((it) => it.dst === name)).length;
  const columns = {
    Group: {
      cell: (it: Group) => [<strong>{it.name}</strong>, <small>{it.comment}</small>],
      key: (it: Group) => it.name,
    },
    Members: {
      cell: (it: Group) => (it.members.length > 0 ? <Names names={it.members} max={MEMBERS_MAX} /> : 'None'),
      key: (it: Group) => it.members.length,
    },
    'Used by': { cell: (it: Group) => count(uses(it), 'rule'), key: uses },
  };
  const actions = (it: Group) => {
    const warning = uses(it) > 0 && `The group is used by ${count(uses(it), 'rule')}, which you must change too.`;
    const items = [
      edit && dialogItem('Edit members', () => groupDialog(props, it)),
      { label: 'Show in the text', onSelect: () => showLine(it.line) },
      removeItem(props, `Remove ${it.name}`, ['groups', it.name], warning),
    ];
    return <Menu label={`Actions for ${it.name}`} items={items} />;
  };
  const empty = (
    <Empty icon={UsersRound} title={query ? 'No group matches' : 'The policy defines no groups'}>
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
      <Table rows={rows} columns={columns} actions={actions} id={(it) => it.name} empty={empty} />
    </>
  );
}

function groupDialog({ text, outline, directory, edit }: FormsProps, group?: Group): DialogProps {
  const hint = 'Users, such as alice@. Press Enter after each.';
  const members = listField(
    { name: 'members', label: 'Members', hint, isOptional: true },
    group?.members ?? [],
    directory.users,
  );
  async function action(values: Values) {
    const key = group?.name ?? `group:${values.name.trim().replace(/^group:/, '')}`;
    if (!group && outline.groups.some((it) => it.name === key))
      throw new ApiError(`${key} already exists`, 409, 'name');
    const value = picked(values.members);
    const next = group ? setStrings(text, ['groups', key], value) : addEntry(text, 'groups', { key, value });
    await checkEntry(next, ['groups', key], (path) => (path.length > 0 ? 'members' : 'name'));
    edit!(next);
  }
  return {
    title: group ? `Members of ${group.name}` : 'Add group',
    content: DRAFT_NOTE,
    fields: group ? [members] : [{ name: 'name', label: 'Name', hint: 'Such as engineering.' }, members],
    submit: group ? 'Change draft' : 'Add to draft',
    action,
  };
}
