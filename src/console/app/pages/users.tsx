// List of users.

import { Mail, Plus, Users as People } from 'lucide-preact';
import { useState } from 'preact/hooks';
import { DialogButton } from '../form';
import { can, live } from '../live';
import { parameter, route, setParameters } from '../route';
import { server } from '../settings';
import { count, words } from '../text';
import { Button, Empty, Loaded, Page, Search } from '../ui';
import { DELETED, DeletedLink, DeletedUsers } from '../undo/deleted';
import { createUser } from '../users/create';
import { UserPage } from '../users/details';
import { inviteGuest } from '../users/guests';
import { inviteWithSso } from '../users/invite';
import { type Person, readPeople, readPerson } from '../users/list';
import { userName } from '../users/name';
import { ExportUsers, SelectionButtons } from '../users/selection';
import { UserTable, roleOf, sourceOf, stateOf } from '../users/table';

export function Users() {
  const { id } = route();
  if (!id) return <List />;
  if (id === DELETED) return <DeletedUsers />;
  const person = readPerson(id);
  if (person.data) return <UserPage user={person.data} />;
  return (
    <Page title="User" back={['Users', '#/users']}>
      <Loaded
        from={{ data: person.data === null, error: person.error }}
        show={() => <Empty icon={People} title="This user does not exist or was deleted" />}
      />
    </Page>
  );
}

function matches(user: Person, query: string) {
  const text = [
    userName(user),
    user.displayName,
    user.email,
    roleOf(user),
    stateOf(user),
    sourceOf(user),
    ...user.allGroups,
  ];
  return words(query.toLowerCase()).every((word) => text.join(' ').toLowerCase().includes(word));
}

function List() {
  const [people, query] = [readPeople(), parameter('q')];
  const found = people.data?.filter((person) => matches(person, query)) ?? [];
  const [selected, setSelected] = useState<string[]>([]);
  // An action never applies to a user whom the search hides.
  const chosen = found.filter((person) => selected.includes(person.id));
  const checkbox = (person: Person) => {
    const [id, name] = [person.id, userName(person)];
    const toggle = () =>
      setSelected(selected.includes(id) ? selected.filter((other) => other !== id) : [...selected, id]);
    return <input type="checkbox" aria-label={`Select ${name}`} checked={selected.includes(id)} onChange={toggle} />;
  };
  const suspended = found.filter((person) => person.suspendedBy).length;
  const summary =
    people.data &&
    `${query && `${found.length} of `}${count(people.data.length, 'user')}${suspended ? `, ${suspended} suspended` : ''}`;
  const create = can('users') && (
    <DialogButton kind="primary" icon={Plus} dialog={createUser}>
      Create user
    </DialogButton>
  );
  const invite = server.hasSso && !live.session?.tailnetState && (
    <DialogButton icon={Mail} dialog={inviteWithSso}>
      Invite
    </DialogButton>
  );
  const guest = server.hasSso && can('users') && <DialogButton dialog={() => inviteGuest()}>Add guest</DialogButton>;
  const show = (all: Person[]) =>
    all.length === 0 ? (
      <Empty icon={People} title="No users yet">
        A user owns nodes.{' '}
        {server.hasSso ? 'Users appear here after their first login.' : 'Create one for each person.'}
      </Empty>
    ) : (
      <>
        <div class="toolbar">
          <Search
            label="Search"
            hint="Search by name, email, group, role or state"
            value={query}
            onChange={(q) => setParameters({ q })}
          />
          <SelectionButtons users={chosen} />
          <Button onClick={() => setSelected(chosen.length > 0 ? [] : found.map((person) => person.id))}>
            {chosen.length > 0 ? `Deselect ${chosen.length}` : 'Select all'}
          </Button>
          <ExportUsers users={chosen.length > 0 ? chosen : found} />
        </div>
        <UserTable users={found} checkbox={checkbox} empty="No users match the search." />
      </>
    );
  return (
    <Page title="Users" summary={summary ?? '\u00a0'} actions={[<DeletedLink kind="user" />, invite, guest, create]}>
      <Loaded from={people} show={show} />
    </Page>
  );
}
