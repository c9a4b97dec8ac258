// Search among all actors of the audit log.

import { Search as Lens } from 'lucide-preact';
import { read } from '../live';
import type { ListAuditActorsResponse } from '../openapi';
import { Icon } from '../ui';

/** Returns the people and credentials whose names contain a text. */
export const readActors = (search = '') =>
  read<ListAuditActorsResponse>(`/v1/audit/actor?${new URLSearchParams({ search })}`).data?.actors ?? [];

interface Props {
  value: string;
  /** The value after the user has stopped typing. */
  settled: string;
  onChange: (text: string) => void;
}

export const ActorSearch = ({ value, settled, onChange }: Props) => (
  <div class="search">
    <Icon of={Lens} />
    <input
      type="search"
      aria-label="Actor"
      list="actors"
      value={value}
      placeholder="Person or key that acted"
      autocapitalize="off"
      autocomplete="off"
      spellcheck={false}
      onInput={(event) => onChange(event.currentTarget.value)}
    />
    <datalist id="actors">
      {readActors(settled).map(({ actor, description }) => (
        <option key={actor} value={actor} label={description || undefined} />
      ))}
    </datalist>
  </div>
);
