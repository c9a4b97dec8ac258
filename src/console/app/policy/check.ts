// Validation of a text by the server.

import { getLocation } from 'jsonc-parser';
import { useEffect, useState } from 'preact/hooks';
import { ApiError, asError, call } from '../api';
import type { CheckPolicyResponse, UnmatchedRule } from '../openapi';
import { type Finding, offsetOf, parseErrors } from './findings';
import type { Path } from './hujson';

/** Time without typing after which the server checks the text. */
const CHECK_DELAY_MS = 400;
const RETRY_MS = 2000;

export interface Check {
  text: string;
  isValid: boolean;
  found: Finding[];
  unmatched?: UnmatchedRule[];
}

/** Throws if the server cannot check the text now. */
async function check(text: string): Promise<Check> {
  try {
    const checked = await call<CheckPolicyResponse>('POST /v1/policy/check', { body: { policy: text } });
    const found = (checked.diagnostics ?? []).map((warning) => ({ ...warning, isError: false }));
    return { text, isValid: true, found, unmatched: checked.unmatched };
  } catch (thrown) {
    const { location, status, message } = asError(thrown);
    if (!location && (status === 0 || status >= 429)) throw thrown;
    return { text, isValid: false, found: parseErrors(message.split('\n')) };
  }
}

/** Returns the last check that has arrived. It is about an earlier text while the user types. */
export function useCheck(text: string) {
  const [last, setLast] = useState<Check | undefined>(undefined);
  useEffect(() => {
    let isWanted = true;
    const run = async () => {
      const result = await check(text).catch(() => undefined);
      if (!isWanted) return;
      if (result) setLast(result);
      else timer = setTimeout(run, RETRY_MS);
    };
    let timer = setTimeout(run, last ? CHECK_DELAY_MS : 0);
    return () => ((isWanted = false), clearTimeout(timer));
  }, [text]);
  return last;
}

/** Throws the server's first error within one entry of a text. `fieldAt` names the form's field for a path in it. */
export async function checkEntry(text: string, entry: Path, fieldAt: (path: Path) => string = () => '') {
  const fold = (path: Path) => path.join('\n').toLowerCase();
  for (const finding of (await check(text)).found.filter((problem) => problem.isError && problem.line > 0)) {
    const { path } = getLocation(text, offsetOf(text, finding) + 1);
    if (fold(path.slice(0, entry.length)) === fold(entry))
      throw new ApiError(finding.message, 422, fieldAt(path.slice(entry.length)));
  }
}
