// One audit record: its sentence with links, and its changes.

import './audit.css';
import { useState } from 'preact/hooks';
import { can, read } from '../live';
import { readMachine } from '../machines/list';
import type { GetPolicyVersionResponse } from '../openapi';
import { diff } from '../policy/diff';
import { route } from '../route';
import { count, withoutControls } from '../text';
import type { AuditRecord } from '../types';
import { Badge, Button, Loaded, Message } from '../ui';
import { readUser, readUsers } from '../users/list';
import { userName } from '../users/name';
import { fieldName, fieldValue } from './fields';
import { type Mention, type Part, actorOf, partsOf, sentenceOf, withoutEmptyName } from './sentence';

/** Number of changes that are shown without a click. */
const CHANGES_SHOWN = 3;

export const Sentence = ({ record }: { record: AuditRecord }) => (
  <>
    <strong title={withoutEmptyName(record.actor)}>
      {record.actor ? actorOf(record).map(show) : 'An unknown caller'}
    </strong>{' '}
    {sentenceOf(record).map(show)} {record.result === 'refused' && <Badge tone="bad">Refused</Badge>}
    {record.count > 1 && <Badge>{record.count} times</Badge>}
  </>
);

function show(part: Part) {
  if (typeof part === 'string') return part;
  const { name, href } = lookUp(part);
  const text = part.name ?? name ?? `${part.kind} ${part.id}`;
  return href ? <a href={href}>{text}</a> : text;
}

/** Returns the present name and the page of an object, if it still exists and the session may read it. */
function lookUp({ kind, id }: Mention): { name?: string; href?: string } {
  if (kind === 'policy') return { name: `policy version ${id}` };
  if (kind === 'service') return { name: id, href: can('services:read') ? `#/services/${id}` : undefined };
  if (kind === 'recording') return { href: `#/sessions/${id}` };
  const machine = kind === 'node' ? readMachine(id).data : undefined;
  const user = kind === 'user' ? readMentioned(id) : undefined;
  const name = user ? userName(user) : machine?.givenName;
  return name ? { name, href: `#/${kind === 'node' ? 'nodes' : 'users'}/${id}` } : {};
}

/** The audit log can mention so many users that one list costs less than a request for each. */
const readMentioned = (id: string) =>
  route().page === 'audit' ? readUsers().data?.users.find((user) => user.id === id) : readUser(id).data;

export function Changes({ record }: { record: AuditRecord }) {
  const [isOpen, setOpen] = useState(false);
  const version = record.changes.find((change) => change.field === 'policy version');
  if (record.reason)
    return (
      <small>
        <Message text={record.reason} />
      </small>
    );
  if (version && can('policy_file:read')) {
    return (
      <details onToggle={(event) => setOpen(event.currentTarget.open)}>
        <summary>Changed lines</summary>
        {isOpen && <PolicyDiff before={version.before} after={version.after} />}
      </details>
    );
  }
  const [{ changes }, hidden] = [record, record.changes.length - CHANGES_SHOWN];
  const hasOneObject = changes.every((change) => change.object === changes[0].object);
  return (
    <div class="changes">
      {changes.slice(0, isOpen ? undefined : CHANGES_SHOWN).map(({ object, field, before, after }) => (
        <span>
          {!hasOneObject && [partsOf(object, record).map(show), ': ']}
          {fieldName(field)} {before && <del>{valueOf(field, before)}</del>}{' '}
          {after && <ins>{valueOf(field, after)}</ins>}
        </span>
      ))}
      {!isOpen && hidden > 0 && (
        <Button kind="ghost" onClick={() => setOpen(true)}>
          {count(hidden, 'more change')}
        </Button>
      )}
      {isOpen && record.moreChanges && <span>Additional changes were not recorded.</span>}
    </div>
  );
}

const valueOf = (field: string, value: string) =>
  field === 'user' ? (lookUp({ kind: 'user', id: value }).name ?? `user ${value}`) : fieldValue(field, value);

function PolicyDiff(versions: { before: string; after: string }) {
  const [before, after] = [versions.before, versions.after].map((version) =>
    Number(version) ? read<GetPolicyVersionResponse>(`/v1/policy/history/${version}`) : { data: { policy: '' } },
  );
  const show = (old: string[], text: string) => (
    <pre class="lines-changed">
      {diff(old, text.split('\n')).map(({ start, end, lines }) => [
        <small>Line {start + 1}</small>,
        old.slice(start, end).map((line) => <del>- {line}</del>),
        lines.map((line) => <ins>+ {line}</ins>),
      ])}
    </pre>
  );
  return (
    <Loaded
      from={before}
      show={(old) => (
        <Loaded
          from={after}
          show={({ policy }) => show(withoutControls(old.policy).split('\n'), withoutControls(policy))}
        />
      )}
    />
  );
}
