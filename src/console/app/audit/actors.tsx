// Search among all actors of the audit log.

import { Search as Lens } from 'lucide-preact';
import { useState } from 'preact/hooks';
import { read } from '../live';
import type { ListAuditActorsResponse } from '../openapi';
import { Icon } from '../ui';
import { readUser } from '../users/list';
import { actorIn, actorName, distinctActors } from './actor_names';

/** Returns the people and credentials whose names contain a text. */
export const readActors = (search = '') =>
  distinctActors(
    read<ListAuditActorsResponse>(`/v1/audit/actor?${new URLSearchParams({ search })}`).data?.actors ?? [],
  );

/** Returns the text by which a field shows the value of a filter. */
export function readActorName(actor: string) {
  if (!actor.startsWith('user:')) return actor;
  const found = readActors(actor).find((other) => other.actor === actor);
  // A user who has done nothing is not among the actors.
  const description = found?.description ?? readUser(actor.slice('user:'.length)).data?.name;
  return description === undefined ? actor : actorName({ actor, description });
}

interface Props {
  value: string;
  /** The value after the user has stopped typing. */
  settled: string;
  onChange: (text: string) => void;
}

export function ActorSearch({ value, settled, onChange }: Props) {
  const [typed, setTyped] = useState('');
  function onInput(text: string) {
    setTyped(text);
    onChange(actorIn(text));
  }
  return (
    <div class="search">
      <Icon of={Lens} />
      <input
        type="search"
        aria-label="Actor"
        list="actors"
        value={actorIn(typed) === value ? typed : readActorName(value)}
        placeholder="Person or key that acted"
        autocapitalize="off"
        autocomplete="off"
        spellcheck={false}
        onInput={(event) => onInput(event.currentTarget.value)}
      />
      <datalist id="actors">
        {readActors(settled).map((found) => (
          <option
            key={found.actor}
            value={actorName(found)}
            label={(actorName(found) === found.actor && found.description) || undefined}
          />
        ))}
      </datalist>
    </div>
  );
}
