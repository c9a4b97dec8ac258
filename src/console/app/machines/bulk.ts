// One request for each of many machines.

import { ApiError, asError, changeSignal } from '../api';
import { Postponed, callReviewed, confirmRisks, lockoutsAmong, risksOf } from '../dry_run';
import { type Values, showWarnings } from '../form';
import { reload } from '../live';
import type { Risk } from '../openapi';
import { count, some } from '../text';

/** Machine, or a user with its name in this form. */
export type Named = { id: string; givenName: string };

/** Method with path, and body. */
export type Request = [string, object?];

type RequestOf<T> = (machine: T, values: Values) => Request | undefined | Promise<Request | undefined>;

interface BulkOptions {
  /** Title of a dialog that shows the warnings of the responses. */
  warningsTitle?: string;
  /** Lockouts that only the requests together cause, so that no preview of a single one has them. */
  lockouts?: Risk[];
  /** Kinds of risks that the user has accepted, if the caller has previewed all requests itself. */
  confirmed?: string[];
}

export const listed = (machines: Named[]) =>
  some(
    machines.map((machine) => machine.givenName),
    10,
  );

export const named = (machines: Named[]) =>
  machines.length === 1 ? machines[0].givenName : count(machines.length, 'node');

/**
 * Returns an action that sends a request for each machine. If it is repeated, it skips those that are done.
 * A machine without a request needs no change. It asks about lockouts before the first change, and sends a request
 * that locks out the caller last.
 */
export function forEach<T extends Named>(
  machines: T[],
  request: RequestOf<T>,
  { warningsTitle, lockouts = [], confirmed }: BulkOptions = {},
) {
  const done = new Set<string>();
  const warnings = new Set<string>();
  return async (values: Values) => {
    const failures: [T, ApiError][] = [];
    const signal = changeSignal();
    const keyOf = (machine: T) => JSON.stringify([machine.id, values]);
    const remaining = machines.filter((machine) => !done.has(keyOf(machine)));
    // The question about a single request comes before its change anyway, and has all of its effects.
    const previews = remaining.length > 1 && !confirmed;
    const foreseen = previews ? lockoutsAmong([...(await previewRisks(remaining, request, values)), ...lockouts]) : [];
    await confirmRisks(foreseen);
    const accepted = new Set(confirmed ?? foreseen.map((risk) => risk.code));
    const queue = [...machines];
    // One at a time, so that each preview includes the earlier changes.
    for (const [index, machine] of queue.entries()) {
      const key = keyOf(machine);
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

/** Returns the risks that each request has on its own. */
export async function previewRisks<T>(machines: T[], request: RequestOf<T>, values: Values) {
  const signal = changeSignal();
  const risks: Risk[] = [];
  for (const machine of machines) {
    // The change itself reports a request that cannot be built.
    const [line, body] = (await (async () => request(machine, values))().catch(() => undefined)) ?? [];
    if (line) risks.push(...(await risksOf(line, { body })));
    signal.throwIfAborted();
  }
  return risks;
}
