// A member's question whether one of their nodes can connect.

import { useState } from 'preact/hooks';
import { call } from '../api';
import { type Field, Form, type Values } from '../form';
import type { ExplainOwnConnectionResponse as Answer, OwnNode } from '../openapi';
import { link } from '../route';
import { Section } from '../ui';

export function OwnQuestion({ nodes }: { nodes: OwnNode[] }) {
  const [answer, setAnswer] = useState<Answer | undefined>(undefined);
  const fields: Field[] = [
    { name: 'src', label: 'From', options: nodes.map(({ name }) => [name, name]) },
    { name: 'dst', label: 'To', hint: 'A name or an address, with a port if you know it, such as files:443.' },
  ];
  async function ask(values: Values) {
    setAnswer(undefined);
    setAnswer(await call<Answer>(`GET /v1/me/explain?${new URLSearchParams(values)}`));
  }
  return (
    <Section title="Check a connection" summary="Find out why you cannot connect, and what to do about it.">
      <Form fields={fields} submit="Check" action={ask} />
      <p role="status">
        {answer?.text} {answer?.group && <a href={link('access', { request: answer.group })}>Request this access</a>}
      </p>
    </Section>
  );
}
