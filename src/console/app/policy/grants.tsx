// Grants of the draft, and the form that changes one.

import { Plus, Waypoints } from 'lucide-preact';
import { useState } from 'preact/hooks';
import { DialogButton, type DialogProps, type Field, type Values, dialogItem } from '../form';
import { Menu } from '../menu';
import { Table } from '../table';
import { count } from '../text';
import { Badge, Empty, Search } from '../ui';
import { serviceName } from './access';
import { checkEntry } from './check';
import { DRAFT_NOTE, type FormsProps, Names, removeItem } from './forms';
import { addEntry, find, members, setStrings, strings } from './hujson';
import { namesAt } from './names';
import type { Rule } from './summary';
import { listField, picked } from './picker';

const LISTS: Field[] = [
  { name: 'src', label: 'Sources', hint: 'Groups, users, tags or addresses. Press Enter after each.' },
  { name: 'dst', label: 'Destinations', hint: 'Also services, subnets and autogroup:internet.' },
  { name: 'ip', label: 'Ports', hint: 'For example, tcp:443, 8000-8999, or * for all.' },
];
const COMMENT: Field = {
  name: 'comment',
  label: 'Comment',
  hint: 'Optional. The reason for the grant.',
  isOptional: true,
};

const list = (grant: Rule | undefined, name: string) => strings(find(grant?.node, name));

/** Returns the fields of a grant that the form does not change. */
const otherFields = (grant: Rule) =>
  members(grant.node).flatMap(([key]) => (LISTS.some(({ name }) => name === key.toLowerCase()) ? [] : [key]));

const COLUMNS = {
  Sources: { cell: (rule: Rule) => <Names names={rule.src} />, key: (rule: Rule) => rule.src.join() },
  Destinations: {
    cell: (rule: Rule) => <Names names={list(rule, 'dst')} />,
    key: (rule: Rule) => list(rule, 'dst').join(),
  },
  Ports: (rule: Rule) => [
    <code>{list(rule, 'ip').map(serviceName).join(', ')} </code>,
    otherFields(rule).map((key) => <Badge>{key}</Badge>),
  ],
  Comment: (rule: Rule) => rule.comment && <span class="quiet">{rule.comment}</span>,
  Line: { cell: (rule: Rule) => rule.line, key: (rule: Rule) => rule.line },
};

export function GrantForms(props: FormsProps) {
  const { summary, edit, showLine } = props;
  const [query, setQuery] = useState('');
  const grants = summary.rules.filter((rule) => rule.section === 'grants');
  const others = summary.rules.length - grants.length;
  const rows = grants.filter((grant) => (grant.text + grant.comment).toLowerCase().includes(query.toLowerCase()));
  const actions = (rule: Rule) => {
    const items = [
      edit && dialogItem('Edit', () => grantDialog(props, rule)),
      { label: 'Show in the text', onSelect: () => showLine(rule.line) },
      removeItem(props, `Remove the grant on line ${rule.line}`, ['grants', rule.index], rule.text),
    ];
    return <Menu label={`Actions for the grant on line ${rule.line}`} items={items} />;
  };
  const empty = (
    <Empty icon={Waypoints} title={query ? 'No grants match' : 'The policy has no grants'}>
      {summary.allowsAll
        ? 'Every node can reach every other one. Once you add a grant, only connections that a grant allows will work.'
        : 'A grant lets its sources connect to ports on its destinations.'}
    </Empty>
  );
  return (
    <>
      <div class="toolbar">
        <Search label="Filter grants" hint="Filter by name, port or comment" value={query} onChange={setQuery} />
        {edit && (
          <DialogButton icon={Plus} dialog={() => grantDialog(props)}>
            Add grant
          </DialogButton>
        )}
      </div>
      <div class="grants">
        <Table rows={rows} columns={COLUMNS} actions={actions} id={(rule) => rule.index} empty={empty} />
      </div>
      {others > 0 && (
        <p class="quiet">
          The text also has {count(others, 'rule')} in <code>acls</code> or <code>ssh</code>.
        </p>
      )}
    </>
  );
}

function grantDialog({ text, summary, directory, edit }: FormsProps, grant?: Rule): DialogProps {
  const path = ['grants', grant?.index ?? summary.rules.filter((rule) => rule.section === 'grants').length];
  const lists = LISTS.map((field) =>
    listField(
      { ...field, isOptional: field.name === 'ip' && !!find(grant?.node, 'app') },
      list(grant, field.name),
      namesAt([...path, field.name], text, directory),
    ),
  );
  async function action(values: Values) {
    const entries = LISTS.map(({ name }) => [name, picked(values[name])] as const);
    const next = grant
      ? entries.reduce((text, [name, names]) => setStrings(text, [...path, name], names), text)
      : addEntry(text, 'grants', { value: Object.fromEntries(entries), comment: values.comment });
    await checkEntry(next, path, ([field = '']) => String(field).toLowerCase());
    edit!(next);
  }
  return {
    title: grant ? `Edit the grant on line ${grant.line}` : 'Add grant',
    content: DRAFT_NOTE,
    fields: grant ? lists : [...lists, COMMENT],
    isEdit: !!grant,
    submit: grant ? 'Update draft' : 'Add to draft',
    action,
  };
}
