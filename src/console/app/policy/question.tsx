// Question whether a connection works, answered for the policy in force.

import { useEffect, useState } from 'preact/hooks';
import { call } from '../api';
import { DialogButton, type Field, Form, type Values } from '../form';
import { parameter } from '../route';
import { Status } from '../ui';
import { type Explanation, testOf } from './answer';
import { checkEntry } from './check';
import { DRAFT_NOTE } from './forms';
import { addEntry, find, format, items, parse } from './hujson';
import { VERDICTS, Ways } from './way';

const FIELDS: Field[] = [
  { name: 'src', label: 'From', hint: 'For example, alice@, tag:web or a node.' },
  { name: 'dst', label: 'To', hint: 'Include a port, such as db:5432.' },
  { name: 'proto', label: 'Protocol', hint: 'Defaults to TCP or UDP.', isOptional: true },
];

/** `edit` is present if a test can be added to `text`. */
export function Question({ etag, text, edit }: { etag: string; text: string; edit?: (text: string) => void }) {
  const [asked, setAsked] = useState<{ proto: string; answer: Explanation } | undefined>(undefined);
  useEffect(() => setAsked(undefined), [etag]);
  async function ask(values: Values) {
    setAsked(undefined);
    setAsked({ proto: values.proto, answer: await call(`GET /v1/policy/explain?${new URLSearchParams(values)}`) });
  }
  const answer = asked?.answer;
  const test = asked && testOf(asked.answer, asked.proto);
  const fields = FIELDS.map((field) => ({ ...field, value: parameter(field.name) }));
  return (
    <section class="card question">
      <h2>Can it connect?</h2>
      <small>Checks the saved policy, not your draft.</small>
      <Form fields={fields} submit="Check" action={ask}>
        {test && edit && !text.includes(format(test.value)) && (
          <DialogButton dialog={() => testDialog(test, text, edit)}>Save as test</DialogButton>
        )}
      </Form>
      <div role="status">
        {answer && (
          <div class="answer" ref={reveal}>
            <Status tone={VERDICTS[answer.verdict].tone}>
              <strong>{VERDICTS[answer.verdict].text}</strong>
            </Status>
            <Ways explanation={answer} />
          </div>
        )}
      </div>
    </section>
  );
}

const reveal = (element: HTMLElement | null) => element?.scrollIntoView({ block: 'nearest' });

const testDialog = (test: { value: object; comment: string }, text: string, edit: (text: string) => void) => ({
  title: 'Save as test',
  content: [<p>A policy that fails this test cannot be saved.</p>, <pre>{format(test.value)}</pre>, DRAFT_NOTE],
  submit: 'Add to draft',
  async action() {
    const next = addEntry(text, 'tests', test);
    await checkEntry(next, ['tests', items(find(parse(text).root, 'tests')).length]);
    edit(next);
  },
});
