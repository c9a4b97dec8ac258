// Merge of a draft with a version that another administrator has saved meanwhile.

import { Fragment, h, useMemo } from '../dom';
import { type Field, Form, type Values } from '../form';
import { count } from '../text';
import { Notice, Section } from '../ui';
import { merge } from './diff';
import { Diff } from './review';

const CHOICES: [string, string][] = [
  ['both', 'Both, mine first'],
  ['mine', 'Mine'],
  ['theirs', 'Theirs'],
];

export function Merge(props: { base: string; mine: string; theirs: string; onMerged: (text: string) => void }) {
  const { base, mine, theirs } = props;
  const parts = useMemo(() => merge(base.split('\n'), mine.split('\n'), theirs.split('\n')), [base, mine, theirs]);
  const conflicts = parts.flatMap((part) => (Array.isArray(part) ? [] : [part]));
  const fields = conflicts.map(
    (_, index): Field => ({ name: `${index}`, label: `Conflict ${index + 1}`, options: CHOICES }),
  );

  async function apply(values: Values) {
    const lines = parts.flatMap((part) => {
      if (Array.isArray(part)) return part;
      const choice = values[conflicts.indexOf(part)];
      return [...(choice === 'theirs' ? [] : part.mine), ...(choice === 'mine' ? [] : part.theirs)];
    });
    props.onMerged(lines.join('\n'));
  }

  return (
    <Section title="Merge">
      <Notice tone="warn">
        Another version was saved while you were editing. Your draft is kept; merge it before you save.{' '}
        {conflicts.length > 0 ? `It has ${count(conflicts.length, 'conflict')}.` : 'The changes do not overlap.'}
      </Notice>
      <h3>Their changes</h3>
      <Diff before={base} after={theirs} />
      <h3>Your changes</h3>
      <Diff before={base} after={mine} />
      {conflicts.map((conflict, index) => (
        <>
          <h3>Conflict {index + 1}</h3>
          <div class="sides">
            <pre>{`Mine:\n${conflict.mine.join('\n')}`}</pre>
            <pre>{`Theirs:\n${conflict.theirs.join('\n')}`}</pre>
          </div>
        </>
      ))}
      <Form key={theirs} fields={fields} submit="Merge into my draft" action={apply} />
    </Section>
  );
}
