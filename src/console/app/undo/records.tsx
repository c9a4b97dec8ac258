// Undoing one audit record, or everything that one actor did since a time.

import { actorIn } from '../audit/actor_names';
import { personOf } from '../audit/sentence';
import { now } from '../clock';
import type { DialogProps } from '../form';
import { can } from '../live';
import { Menu } from '../menu';
import type { AuditRecord } from '../types';
import { review } from './review';
import { isUndoable } from './undoable';

/** Scopes whose changes can be undone. The server checks the scope of each change. */
const SCOPES = [
  'devices:core',
  'devices:routes',
  'devices:posture_attributes',
  'users',
  'policy_file',
  'dns',
  'services',
  'feature_settings',
];

export const canUndo = () => SCOPES.some(can);

const undo = (title: string, body: object) => review({ title, submit: 'Undo', request: 'POST /v1/undo', body });

const undoSince = (actor: string, since: string, name = actor) =>
  undo(`Undo changes by ${name} since ${new Date(since).toLocaleString()}`, { actor, since });

export function UndoMenu({ record }: { record: AuditRecord }) {
  if (!canUndo() || !isUndoable(record, now())) return null;
  const { id, time } = record;
  const { actor, name } = personOf(record.actor);
  const items = [
    { label: 'Undo this change', onSelect: () => undo(`Undo record ${id}`, { record: id }) },
    { label: 'Undo this and all later changes by this actor', onSelect: () => undoSince(actor, time, name) },
  ];
  return <Menu label={`Undo record ${id}`} items={items} />;
}

export const undoByActor = (actor: string, suggestions: string[]): DialogProps => ({
  title: 'Undo changes by a person or credential',
  submit: 'Preview',
  fields: [
    {
      name: 'actor',
      label: 'Actor',
      value: actor,
      suggestions,
      hint: 'The name or email address of a person, an API key prefix, or an OAuth client ID.',
    },
    {
      name: 'since',
      label: 'Since',
      type: 'datetime-local',
      hint: 'In your time zone. Changes can be undone for seven days.',
    },
  ],
  action: async (values) => undoSince(actorIn(values.actor), new Date(values.since).toISOString(), values.actor),
});
