// The way of a connection as the server explains it: the first thing to fix, the rules, and every step.

import './way.css';
import { link } from '../route';
import { some, withoutControls } from '../text';
import { Code, Message, Status } from '../ui';
import type { Answer, CitedRule, Explanation } from './answer';

export const VERDICTS = {
  allowed: { tone: 'good', text: 'Allowed.' },
  denied: { tone: 'bad', text: 'No rule allows it.' },
  blocked: { tone: 'warn', text: 'A rule allows it, but something else blocks it.' },
  mixed: { tone: 'warn', text: 'The result depends on the node.' },
} as const;

export const Ways = ({ explanation }: { explanation: Explanation }) => (
  <>
    {explanation.answers.map((answer) => (
      <Way answer={answer} />
    ))}
    {explanation.unjudgedPairs + explanation.moreAnswers > 0 && (
      <small>Not all pairs are shown; check individual nodes for details.</small>
    )}
  </>
);

function Way({ answer }: { answer: Answer }) {
  const pairs = answer.pairs.map(({ src, dst }) => `${src.name} to ${dst.name}`);
  const obstacle = answer.steps.find((step) => step.problem);
  return (
    <div class="way">
      <p class="quiet">
        {some(pairs.slice(0, answer.morePairs > 0 ? 2 : undefined), 2)}
        {answer.morePairs > 0 && ' and others'}: {answer.verdict}
      </p>
      {obstacle?.problem && (
        <>
          <p>
            <strong>Fix this first:</strong> <Message text={obstacle.text} />
          </p>
          <p>
            <strong>Next step:</strong> <Message text={obstacle.problem.advice} />
          </p>
          {obstacle.problem.command && <Code text={obstacle.problem.command} />}
        </>
      )}
      {answer.rules.map((rule) => cite('Allowed by', rule))}
      {answer.close.slice(0, 1).map((rule) => cite('Closest rule', rule))}
      {answer.logins.map((login) => cite('SSH rule', login))}
      {answer.notes.map((note) => (
        <p class="quiet">
          <Message text={note} />
        </p>
      ))}
      <Steps answer={answer} />
    </div>
  );
}

const Steps = ({ answer }: { answer: Answer }) => (
  <details>
    <summary>All steps</summary>
    <ul>
      {answer.steps.map(({ stage, text, problem }) => (
        <li>
          <Status tone={problem ? 'bad' : 'good'}>
            {stage} {problem ? 'fails' : 'passes'}:
          </Status>{' '}
          <Message text={text} />
        </li>
      ))}
      {answer.routers.map(({ name, route, status }) => (
        <li class="quiet">
          Router {name} for {route}: {status}
        </li>
      ))}
    </ul>
  </details>
);

const cite = (title: string, { line, text, reason }: CitedRule) => (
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
