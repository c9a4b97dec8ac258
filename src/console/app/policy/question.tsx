// Question whether a connection is allowed, answered with the rules of the policy in force.

import { call } from '../api';
import { Fragment, h, useEffect, useState } from '../dom';
import { type Field, Form, type Values } from '../form';
import { some } from '../text';
import { Notice, Section } from '../ui';

interface Rule {
  line: number;
  text: string;
  reason: string;
}

interface Explanation {
  verdict: keyof typeof VERDICTS;
  unjudgedPairs: number;
  moreAnswers: number;
  answers: Answer[];
}

interface Answer {
  allowed: boolean;
  pairs: { src: { name: string }; dst: { name: string } }[];
  morePairs: number;
  rules: Rule[];
  close: Rule[];
  logins: Rule[];
  notes: string[];
}

const VERDICTS = { allowed: 'Allowed.', denied: 'Denied.', mixed: 'Allowed for some machines.' };
const FIELDS: Field[] = [
  { name: 'src', label: 'From', hint: 'Such as alice@, tag:web or a machine.' },
  { name: 'dst', label: 'To', hint: 'With a port, such as db:5432.' },
  { name: 'proto', label: 'Protocol', hint: 'By default TCP or UDP.', isOptional: true },
];

export function Question({ etag }: { etag: string }) {
  const [answer, setAnswer] = useState<Explanation | undefined>(undefined);
  useEffect(() => setAnswer(undefined), [etag]);
  async function ask(values: Values) {
    setAnswer(undefined);
    setAnswer(await call(`GET /v1/policy/explain?${new URLSearchParams(values)}`));
  }
  return (
    <Section title="Can it connect?">
      <div class="inline">
        <Form fields={FIELDS} submit="Ask" action={ask} />
      </div>
      {answer && (
        <Notice tone={answer.verdict === 'allowed' ? 'good' : 'warn'}>
          <strong>{VERDICTS[answer.verdict]}</strong>
          {answer.answers.map(explain)}
          {answer.unjudgedPairs + answer.moreAnswers > 0 && <p>Not all pairs are shown; ask about single machines.</p>}
        </Notice>
      )}
    </Section>
  );
}

function explain(answer: Answer) {
  const pairs = answer.pairs.map(({ src, dst }) => `${src.name} to ${dst.name}`);
  const rule = ({ line, text, reason }: Rule) => (
    <li>
      {line > 0 && `Line ${line}: `}
      <code>{text}</code> {reason}
    </li>
  );
  return (
    <>
      <p>
        {some(pairs, 5)}
        {answer.morePairs > 0 && ' and others'}:{' '}
        {answer.allowed
          ? 'allowed by'
          : answer.close.length > 0
            ? 'no rule matches; the closest are'
            : 'no rule matches'}
      </p>
      <ul>
        {[...(answer.allowed ? answer.rules : answer.close), ...answer.logins].map(rule)}
        {answer.notes.map((note) => (
          <li>{note}</li>
        ))}
      </ul>
    </>
  );
}
