// Groups of the policy and of identity providers.

import { UsersRound } from 'lucide-preact';
import { AccessReport } from '../access/report';
import { History } from '../audit/history';
import { can, canEditPolicy } from '../live';
import { MissingScope } from '../missing_scope';
import type { Group, GroupUse } from '../openapi';
import { link, parameter, route, setParameters } from '../route';
import { Table } from '../table';
import { count, some } from '../text';
import { Badge, Chip, Empty, Loaded, Notice, Page, Search, Section } from '../ui';
import { groupLink, memberIds, readGroups, readPeople, readUsers } from '../users/list';
import { userName } from '../users/name';
import { UserTable } from '../users/table';

const seesPolicy = () => can('policy_file:read');
const lineLink = (line: number) => link('policy', { line: `${line}` });
const sourceOf = ({ name, line }: Group) =>
  line ? 'Policy' : name.endsWith('@default') ? 'Identity provider' : `Identity provider ${name.split('@').pop()}`;
const unknownNames = ({ members }: Group) => members.filter(({ id }) => !id).map(({ user }) => user);

export function Groups() {
  const [{ id }, groups] = [route(), readGroups()];
  if (!id) return <List />;
  const group = groups.data?.find(({ name }) => id === name || id === encodeURIComponent(name));
  if (group) return <GroupPage group={group} />;
  return (
    <Page title="Group" back={['Groups', '#/groups']}>
      <Loaded from={groups} show={() => <Empty icon={UsersRound} title="This group does not exist" />} />
    </Page>
  );
}

function List() {
  const query = parameter('q');
  const users = new Map(readUsers().data?.users.map((user) => [user.id, userName(user)]));
  const names = (group: Group) => [...memberIds(group)].flatMap((id) => users.get(id) ?? []);
  const matches = (group: Group) => [group.name, ...names(group)].join(' ').toLowerCase().includes(query.toLowerCase());
  const uses = (group: Group) => group.uses.length;
  const columns = {
    Group: {
      key: (group: Group) => group.name,
      cell: (group: Group) => <a href={groupLink(group.name)}>{group.name}</a>,
    },
    Members: {
      key: (group: Group) => memberIds(group).size,
      cell: (group: Group) => (
        <>
          {count(memberIds(group).size, 'user')} <span class="quiet">{some(names(group), 3)}</span>{' '}
          {unknownNames(group).length > 0 && (
            <Badge tone="warn">{count(unknownNames(group).length, 'unknown name')}</Badge>
          )}
        </>
      ),
    },
    ...(seesPolicy() && {
      'Used in': {
        key: uses,
        cell: (group: Group) => (uses(group) ? count(uses(group), 'place') : <Badge>Unused</Badge>),
      },
    }),
    Source: { key: sourceOf, cell: sourceOf },
  };
  const edit = canEditPolicy() && (
    <a class="button" href="#/policy?tab=groups">
      Edit in the policy
    </a>
  );
  const show = (groups: Group[]) =>
    groups.length === 0 ? (
      <Empty icon={UsersRound} title="No groups yet">
        A rule for a group applies to all of its members. Define groups in the policy, or let your identity provider
        send them.
      </Empty>
    ) : (
      <>
        <div class="toolbar">
          <Search
            label="Search"
            hint="Search by group or member"
            value={query}
            onChange={(q) => setParameters({ q })}
          />
        </div>
        <Table
          rows={groups.filter(matches)}
          columns={columns}
          id={(group) => group.name}
          order={{ column: 'Group' }}
          empty="No groups match the search."
        />
      </>
    );
  const summary = `Groups from ${seesPolicy() ? 'the policy and from ' : ''}identity providers.`;
  return (
    <Page title="Groups" summary={summary} actions={edit}>
      <Loaded from={readGroups()} show={show} />
      <MissingScope what="Showing the groups of the policy" scopes={['policy_file:read']} />
    </Page>
  );
}

const USE_COLUMNS = {
  Place: (use: GroupUse) => use.place,
  Use: ({ line, text }: GroupUse) => (line ? <a href={lineLink(line)}>Line {line} of the policy</a> : text),
};

const Uses = ({ group: { uses, tags } }: { group: Group }) => (
  <>
    <Section title="Used in" summary="Rules and settings that refer to this group.">
      <Table rows={uses} columns={USE_COLUMNS} empty="Nothing refers to this group." />
    </Section>
    {tags.length > 0 && (
      <Section title="Tags" summary="Members can assign these tags to their nodes.">
        <div class="card">
          {tags.map((tag) => (
            <Chip text={tag} href={link('network', { of: tag })} />
          ))}
        </div>
      </Section>
    )}
  </>
);

function GroupPage({ group }: { group: Group }) {
  const { name, line } = group;
  const ids = memberIds(group);
  const unknown = unknownNames(group);
  const summary = line ? `Defined on line ${line} of the policy.` : `${sourceOf(group)} decides who is a member.`;
  const edit = line && (
    <a class="button" href={lineLink(line)}>
      {canEditPolicy() ? 'Edit in the policy' : 'Show in the policy'}
    </a>
  );
  return (
    <Page title={name} summary={summary} back={['Groups', '#/groups']} actions={edit}>
      {unknown.length > 0 && (
        <Notice tone="warn">
          These names have no effect because they do not match exactly one user: {some(unknown, 20)}.
        </Notice>
      )}
      <Section title="Members" summary={count(ids.size, 'user')}>
        <Loaded
          from={readPeople()}
          show={(all) => (
            <UserTable users={all.filter((user) => ids.has(user.id))} empty="This group has no members." />
          )}
        />
      </Section>
      <AccessReport title="What this group can reach" query={{ group: name }} />
      {seesPolicy() && <Uses group={group} />}
      {can('logs:configuration:read') && <History target={name} />}
    </Page>
  );
}
