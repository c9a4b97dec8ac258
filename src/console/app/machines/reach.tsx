// Question whether a machine can reach a destination, answered with the rules of the policy.

import { useMemo, useState } from 'preact/hooks';
import { call } from '../api';
import { type Field, Form, type Values } from '../form';
import type { CitedRule as Rule, ExplainPolicyResponse as Explanation, ExplainedPairs as Answer } from '../openapi';
import { link } from '../route';
import { some, withoutControls } from '../text';
import type { Machine } from '../types';
import { Message, Notice, Section } from '../ui';
import { isBlocked } from './filter';

const SUGGESTIONS_MAX = 500;

const VERDICTS = { allowed: 'The policy allows it.', denied: 'No rule allows it.', mixed: 'The policy allows some.' };

export function Reach({ machine, all }: { machine: Machine; all: Machine[] }) {
  const [result, setResult] = useState<Explanation | undefined>(undefined);
  const suggestions = useMemo(
    () => [...new Set([...all.flatMap((it) => it.tags), ...all.map((it) => it.givenName)])].slice(0, SUGGESTIONS_MAX),
    [all],
  );
  const fields: Field[] = [
    { name: 'dst', label: 'Destination', suggestions, hint: 'A machine, tag or address, with a port as in db:5432.' },
  ];
  async function ask({ dst }: Values) {
    setResult(undefined);
    setResult(await call(`GET /v1/policy/explain?${new URLSearchParams({ src: machine.id, dst: dst.trim() })}`));
  }
  return (
    <Section title="Can it reach…?">
      <div class="card inline machine-reach">
        <Form fields={fields} submit="Check" action={ask} />
        {result && (
          <>
            <Notice tone={result.verdict === 'allowed' && !isBlocked(machine) ? 'good' : 'warn'}>
              {isBlocked(machine) ? (
                'This machine has no access for the reason above, whatever the policy says.'
              ) : (
                <strong>{VERDICTS[result.verdict]}</strong>
              )}
            </Notice>
            {result.answers.map((answer) => (
              <Rules answer={answer} />
            ))}
            {result.unjudgedPairs + result.moreAnswers > 0 && <small>Not all machines are shown; ask about one.</small>}
          </>
        )}
      </div>
    </Section>
  );
}

function Rules({ answer }: { answer: Answer }) {
  const names = answer.pairs.map((pair) => pair.dst.name);
  const rules = answer.allowed ? answer.rules : answer.close.slice(0, 1);
  const lead = answer.allowed ? 'Allowed by' : 'Closest rule';
  const rule = (title: string, { line, text, reason }: Rule) => (
    <div>
      <strong>{title}</strong>
      {line > 0 && (
        <>
          , <a href={link('policy', { line: `${line}` })}>line {line}</a>
        </>
      )}
      : {reason}
      <pre>{withoutControls(text)}</pre>
    </div>
  );
  return (
    <>
      <p class="quiet">
        To {some(names, 3)}
        {answer.morePairs > 0 && ' and others'}
      </p>
      {rules.map((it) => rule(lead, it))}
      {answer.logins.map((it) => rule('SSH rule', it))}
      {answer.notes.map((note) => (
        <p class="quiet">
          <Message text={note} />
        </p>
      ))}
    </>
  );
}
