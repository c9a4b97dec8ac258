// Result of the server's check of the text.

import { useMemo } from 'preact/hooks';
import { Button, Message, Status } from '../ui';
import type { Check } from './check';
import type { Place } from './findings';
import type { FormsProps } from './forms';
import { correction } from './spelling';

/** Number of findings for which a correction is searched; each search parses the text. */
const CORRECTIONS_MAX = 3;

export function Verdict({ check, hasTests }: { check?: Check; hasTests: boolean }) {
  const valid = hasTests ? 'The policy is valid, and its tests pass.' : 'The policy is valid. It has no tests.';
  return (
    <span role="status">
      <Status tone={!check ? 'plain' : check.isValid ? 'good' : 'bad'}>
        {!check ? 'Checking…' : check.isValid ? valid : 'The policy cannot be saved.'}
      </Status>
    </span>
  );
}

export function Findings({ check, goTo, ...forms }: FormsProps & { check?: Check; goTo: (place: Place) => void }) {
  const { text, directory, edit } = forms;
  const found = check?.found ?? [];
  const corrections = useMemo(
    () => found.slice(0, CORRECTIONS_MAX).map((finding) => correction(check!.text, finding, directory)),
    [check, directory.users.length],
  );
  return (
    <ul class="findings" aria-live="polite">
      {found.map((finding, index) => {
        const fix = edit && check?.text === text && corrections[index];
        return (
          <li class={finding.isError ? 'bad' : 'warn'}>
            <span>
              {finding.isError ? 'Error' : 'Warning'}: <Message text={finding.message} />
            </span>
            {finding.line > 0 && <Button onClick={() => goTo(finding)}>Line {finding.line}</Button>}
            {fix && <Button onClick={() => edit(fix.text)}>Use {fix.name}</Button>}
          </li>
        );
      })}
      {check?.unmatched && (
        <li>
          <details>
            <summary>Rules that match nothing: {check.unmatched.length}</summary>
            {check.unmatched.map((rule) => (
              <p>
                {rule.message} <Button onClick={() => goTo(rule)}>Line {rule.line}</Button>
              </p>
            ))}
          </details>
        </li>
      )}
    </ul>
  );
}
