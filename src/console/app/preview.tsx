// Dialogs that show the server's dry run of their change while the user types.

import { useEffect, useState } from 'preact/hooks';
import { dryRun } from './dry_run';
import type { Values } from './form';
import { change } from './live';
import type { DryRun } from './openapi';
import { Message, Notice } from './ui';

/** Pause in the typing after which the dry run is requested. */
const DELAY_MS = 300;

/** Method with path, and body. */
export type Request = [string, object?];
type Plan = (values: Values, edited: Set<string>) => Request | Promise<Request>;
type Outcome = Pick<DryRun, 'summary' | 'notes'>;

/** Returns the properties of a dialog that sends one request. `then` gets the response. */
export const previewed = <T,>(plan: Plan, then?: (response: T) => unknown) => ({
  preview: (values: Values, edited: Set<string>) => <Preview plan={async () => plan(values, edited)} />,
  async action(values: Values, edited: Set<string>) {
    const response = await change<T>(...(await plan(values, edited)));
    await then?.(response);
  },
});

function Preview({ plan }: { plan: () => Promise<Request> }) {
  const [outcome, setOutcome] = useState<Outcome | undefined>(undefined);
  useEffect(() => {
    let isWanted = true;
    async function run() {
      // Input is often incomplete while the user types. The real request reports a refusal.
      const next = await plan()
        .then(([request, body]) => dryRun(request, { body }) as Promise<unknown> as Promise<Outcome>)
        .catch(() => undefined);
      if (isWanted) setOutcome(next);
    }
    const timer = setTimeout(run, DELAY_MS);
    return () => ((isWanted = false), clearTimeout(timer));
  }, [plan]);
  const lines = outcome ? [...outcome.summary, ...outcome.notes] : [];
  return lines.length === 0 ? null : (
    <Notice tone="plain">
      {lines.map((line) => (
        <div>
          <Message text={line} />
        </div>
      ))}
    </Notice>
  );
}
