// Question whether a connection is allowed, answered with the rules of the policy in force.

import { useEffect, useState } from 'preact/hooks';
import { call } from '../api';
import { DialogButton, type Field, Form, type Values } from '../form';
import { parameter } from '../route';
import { some, withoutControls } from '../text';
import { Message, Status } from '../ui';
import { type Answer, type CitedRule, type Explanation, testOf } from './answer';
import { checkEntry } from './check';
import { DRAFT_NOTE } from './forms';
import { addEntry, find, format, items, parse } from './hujson';

const VERDICTS = { allowed: 'Allowed.', denied: 'Denied.', mixed: 'Allowed for some machines.' };
const TONES = { allowed: 'good', denied: 'bad', mixed: 'warn' } as const;
const FIELDS: Field[] = [
  { name: 'src', label: 'From', hint: 'Such as alice@, tag:web or a machine.' },
  { name: 'dst', label: 'To', hint: 'With a port, such as db:5432.' },
  { name: 'proto', label: 'Protocol', hint: 'By default TCP or UDP.', isOptional: true },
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
      <small>Asks the policy in force.</small>
      <Form fields={fields} submit="Ask" action={ask}>
        {test && edit && !text.includes(format(test.value)) && (
          <DialogButton dialog={() => testDialog(test, text, edit)}>Save as test</DialogButton>
        )}
      </Form>
      <div role="status">
        {answer && (
          <div class="answer" ref={reveal}>
            <Status tone={TONES[answer.verdict]}>
              <strong>{VERDICTS[answer.verdict]}</strong>
            </Status>
            {answer.answers.map(explain)}
            {answer.unjudgedPairs + answer.moreAnswers > 0 && (
              <p>Not all pairs are shown; ask about single machines.</p>
            )}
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

function explain(answer: Answer) {
  const pairs = answer.pairs.map(({ src, dst }) => `${src.name} to ${dst.name}`);
  const denial = answer.close.length > 0 ? 'no rule matches; the closest are' : 'no rule matches';
  const rule = ({ line, text, reason }: CitedRule) => (
    <li>
      {line > 0 && <a href={`#/policy?line=${line}`}>Line {line}:</a>} {reason}
      <pre>{withoutControls(text)}</pre>
    </li>
  );
  return (
    <>
      <p>
        {some(pairs.slice(0, answer.morePairs > 0 ? 2 : undefined), 2)}
        {answer.morePairs > 0 && ' and others'}: {answer.allowed ? 'allowed by' : denial}
      </p>
      <ul>
        {[...(answer.allowed ? answer.rules : answer.close), ...answer.logins].map(rule)}
        {answer.notes.map((note) => (
          <li>
            <Message text={note} />
          </li>
        ))}
      </ul>
    </>
  );
}
