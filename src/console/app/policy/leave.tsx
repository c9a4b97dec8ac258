// The question before an action that loses the draft of the policy.

import { openDialog } from '../form';
import { hasDraft } from './draft';

/** Runs the action at once if there is no draft. */
export function askAboutDraft(label: string, action: () => Promise<unknown>) {
  if (!hasDraft()) return action();
  const content = <p>Your changes to the policy are not saved, and will be lost.</p>;
  openDialog({ title: 'Discard the draft of the policy?', content, submit: label, isDestructive: true, action });
}
