// Question whether a machine can reach a destination.

import { useState } from 'preact/hooks';
import { call } from '../api';
import { type Field, Form, type Values } from '../form';
import type { Explanation } from '../policy/answer';
import { VERDICTS, Ways } from '../policy/way';
import type { Machine } from '../types';
import { Notice, Section } from '../ui';
import { readSuggestions } from './list';

export function Reach({ machine }: { machine: Machine }) {
  const [result, setResult] = useState<Explanation | undefined>(undefined);
  const { names, tags } = readSuggestions();
  const suggestions = [...tags, ...names];
  const fields: Field[] = [
    {
      name: 'dst',
      label: 'Destination',
      suggestions,
      hint: 'A node, name, tag or address, with a port, such as db:5432.',
    },
  ];
  async function ask({ dst }: Values) {
    setResult(undefined);
    setResult(
      await call(`GET /v1/policy/explain?${new URLSearchParams({ src: `id:${machine.id}`, dst: dst.trim() })}`),
    );
  }
  return (
    <Section title="Can it reach…?">
      <div class="card inline machine-reach">
        <Form fields={fields} submit="Check" action={ask} />
        {result && (
          <>
            <Notice tone={result.verdict === 'allowed' ? 'good' : 'warn'}>
              <strong>{VERDICTS[result.verdict].text}</strong>
            </Notice>
            <Ways explanation={result} />
          </>
        )}
      </div>
    </Section>
  );
}
