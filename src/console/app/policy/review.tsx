// Effect of a policy before it is saved: its differences in text and in access.

import { asError } from '../api';
import { type DryRun, isInconclusive } from '../dry_run';
import { Effects, UnknownEffects } from '../effects';
import { type DialogProps, type Values, openLater } from '../form';
import { machineName } from '../machines/list';
import { some } from '../text';
import type { AccessEnd, AccessList } from '../types';
import { Message, Notice } from '../ui';
import { Diff } from './editor';

const NAMES_MAX = 6;

interface ReviewProps extends Pick<DialogProps, 'title' | 'fields' | 'submit'> {
  before: string;
  after: string | Promise<string>;
  preview: (policy: string) => Promise<DryRun>;
  save?: (values: Values, shown?: DryRun) => Promise<unknown>;
}

/** Opens the review of a text. If the server would refuse the text, it shows the reason and offers no action. */
export const openReview = ({ title, ...props }: ReviewProps) => openLater(title, review(props));

async function review({ before, after, preview, save, ...dialog }: Omit<ReviewProps, 'title'>) {
  let difference;
  let shown: DryRun | undefined;
  let reason = '';
  try {
    const policy = await after;
    difference = [<h3>Text</h3>, <Diff before={before} after={policy} />];
    shown = await preview(policy);
  } catch (thrown) {
    const error = asError(thrown);
    if (!isInconclusive(error)) return { content: [failure(error), difference] };
    reason = error.message;
  }
  const content = [shown ? <Effects of={shown} /> : <UnknownEffects reason={reason} />, difference];
  return { ...dialog, content, action: save && ((values: Values) => save(values, shown)) };
}

export const failure = (error: unknown) => (
  <Notice tone="bad">
    <Message text={asError(error).message} />
  </Notice>
);

/** Returns the first machines and networks of one end of an entry. */
export function hostNames(list: AccessList, { hosts }: AccessEnd) {
  const { nodes, networks } = list.hosts[hosts];
  const names = nodes.map((id, index) => (index < NAMES_MAX ? machineName(id) : id));
  return [some(names, NAMES_MAX), some(networks, NAMES_MAX)].filter(Boolean).join('; ');
}

export const Incomplete = () => (
  <Notice tone="warn">The policy is too large to evaluate. This list is not reliable.</Notice>
);
