// Recent audit records of one object.

import { can, read } from '../live';
import { link } from '../route';
import type { AuditPage } from '../types';
import { Loaded, Section, Time } from '../ui';
import { Changes, Sentence } from './record';
import { names } from './sentence';

const SHOWN_MAX = 8;
/** The server matches substrings, so the records of `node 7` are among those of `node 70` and `node 700`. */
const READ_MAX = 200;

/** `target` is the object as records name it, such as `node 7`, `user 2` or `svc:web`. Needs no check of the scope. */
export function History({ target }: { target: string }) {
  if (!can('logs:configuration:read')) return null;
  const page = (text: string) =>
    read<AuditPage>(`/v1/audit?${new URLSearchParams({ target: text, limit: `${READ_MAX}` })}`);
  const wide = page(target);
  // Most records have the name after the ID, which finds older ones too.
  const exact = (wide.data?.next && page(`${target} (`).data?.records) || [];
  function show({ records }: AuditPage) {
    const own = records.filter((record) => names(record.target, target));
    const all = [...own, ...exact.filter((record) => !own.some(({ id }) => id === record.id))];
    if (all.length === 0) return <p class="empty">The audit log has no record of this.</p>;
    return (
      <ol class="records card">
        {all.slice(0, SHOWN_MAX).map((record) => (
          <li key={record.id}>
            <div>
              <Sentence record={record} />
              <Changes record={record} />
            </div>
            <Time at={record.time} />
          </li>
        ))}
      </ol>
    );
  }
  return (
    <Section title="History" actions={<a href={link('audit', { target })}>Open in the audit log</a>}>
      <Loaded from={wide} show={show} />
    </Section>
  );
}
