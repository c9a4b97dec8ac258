// One request for each of many machines.

import { ApiError, asError, changeSignal } from '../api';
import { Postponed, callReviewed } from '../dry_run';
import { type Values, showWarnings } from '../form';
import { reload } from '../live';
import { count, some } from '../text';

/** Machine, or a user with its name in this form. */
type Named = { id: string; givenName: string };

/** Method with path, and body. */
export type Request = [string, object?];

export const listed = (machines: Named[]) =>
  some(
    machines.map((machine) => machine.givenName),
    10,
  );

export const named = (machines: Named[]) =>
  machines.length === 1 ? machines[0].givenName : count(machines.length, 'node');

/**
 * Returns an action that sends a request for each machine. If it is repeated, it skips those that are done.
 * A machine without a request needs no change. A request that locks out the caller is sent last.
 * With `warningsTitle`, it then shows the warnings of the responses.
 */
export function forEach<T extends Named>(
  machines: T[],
  request: (machine: T, values: Values) => Request | undefined | Promise<Request | undefined>,
  warningsTitle?: string,
) {
  const done = new Set<string>();
  const warnings = new Set<string>();
  return async (values: Values) => {
    const failures: [T, ApiError][] = [];
    const signal = changeSignal();
    const accepted = new Set<string>();
    const queue = [...machines];
    // One at a time, so that each preview includes the earlier changes.
    for (const [index, machine] of queue.entries()) {
      const key = JSON.stringify([machine.id, values]);
      if (done.has(key)) continue;
      // A postponed request is behind the end of the first round, and is not postponed again.
      const series = { accepted, hasMore: index < machines.length && index < queue.length - 1 };
      try {
        signal.throwIfAborted();
        const [line, body] = (await request(machine, values)) ?? [];
        signal.throwIfAborted();
        const response = line ? await callReviewed<{ warnings?: string[] }>(line, { body, series }) : undefined;
        for (const warning of response?.warnings ?? []) warnings.add(warning);
        done.add(key);
      } catch (error) {
        if (error instanceof Postponed) queue.push(machine);
        else failures.push([machine, asError(error)]);
      }
    }
    reload();
    if (failures.length === 0) {
      if (warningsTitle) showWarnings(warningsTitle, [...warnings]);
      return;
    }
    const [[, first], failed] = [failures[0], failures.map(([machine]) => machine)];
    const changed = machines.filter((machine) => !failed.includes(machine));
    if (signal.aborted && changed.length > 0)
      throw new ApiError(`Stopped. Already changed: ${listed(changed)}. Not changed: ${listed(failed)}.`);
    const scope = machines.length > 1 ? `failed for ${failed.length} of ${machines.length} (${listed(failed)}): ` : '';
    throw new ApiError(scope + first.message, first.status, first.location);
  };
}
