// Recent audit records of one object.

import { can, read } from '../live';
import { link } from '../route';
import type { AuditPage, AuditRecord } from '../types';
import { Loaded, Section, Time } from '../ui';
import { Changes, Sentence } from './record';

const SHOWN_MAX = '8';

/** `target` is the object as records name it, such as `node 7`, `group:ops` or `svc:web`. Needs no check of the scope. */
export function History({ target }: { target: string }) {
  if (!can('logs:configuration:read')) return null;
  const page = read<AuditPage>(`/v1/audit?${new URLSearchParams({ object: target, limit: SHOWN_MAX })}`);
  function show({ records }: AuditPage) {
    if (records.length === 0) return <p class="empty">The audit log has no record of this.</p>;
    return (
      <ol class="records card">
        {records.map((record) => (
          <li key={record.id}>
            <div>
              <Sentence record={record} />
              <Changes record={withChangesFirst(record, target)} />
            </div>
            <Time at={record.time} />
          </li>
        ))}
      </ol>
    );
  }
  return (
    <Section title="History" actions={<a href={link('audit', { object: target, target })}>Open in the audit log</a>}>
      <Loaded from={page} show={show} />
    </Section>
  );
}

/** A record can change many objects, and only its first changes are shown without a click. */
function withChangesFirst(record: AuditRecord, object: string) {
  const own = record.changes.filter((change) => change.object === object);
  return { ...record, changes: [...own, ...record.changes.filter((change) => change.object !== object)] };
}
