// Parts that the forms for groups and grants share.

import { FileCode2 } from 'lucide-preact';
import { type DialogProps, dialogItem } from '../form';
import { Chip, Empty } from '../ui';
import { type Path, remove } from './hujson';
import type { Directory } from './names';
import type { PolicySummary } from './summary';

export interface FormsProps {
  text: string;
  summary: PolicySummary;
  directory: Directory;
  /** Replaces the text of the draft; missing if the session may not change the policy. */
  edit?: (text: string) => void;
  showLine: (line: number) => void;
}

export const DRAFT_NOTE = <p class="quiet">This takes effect when you save the draft.</p>;

export function Names({ names, max = Infinity }: { names: string[]; max?: number }) {
  return (
    <span class="names">
      {names.slice(0, max).map((name) => (
        <Chip text={name} />
      ))}
      {names.length > max && <span class="quiet">and {names.length - max} more</span>}
    </span>
  );
}

export function removeItem({ text, edit }: FormsProps, title: string, path: Path, warning?: string | false) {
  const dialog = (): DialogProps => ({
    title,
    content: [warning && <p>{warning}</p>, DRAFT_NOTE],
    action: async () => edit!(remove(text, path)),
  });
  return edit && dialogItem('Remove', dialog, { isDestructive: true });
}

export const NoForms = () => (
  <Empty icon={FileCode2} title="The text has a syntax error" action={<a href="#/policy">Open the text</a>}>
    Correct the error to use the forms.
  </Empty>
);
