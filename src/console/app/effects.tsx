// Effects of a change, and the dialog that asks about them.

import { useLayoutEffect, useRef } from 'preact/hooks';
import { ApiError } from './api';
import { type DryRun, type Listing, type Question, type Section, question } from './dry_run';
import { useRedraw } from './redraw';
import { grouped } from './text';
import { Button, Message, Notice } from './ui';

const TITLES: Record<Section, string> = {
  gained: 'Gained access',
  lost: 'Lost access',
  potential: 'Could gain access',
  hosts: 'Routes, services and names',
  nodes: 'Nodes',
  netmaps: 'Sent to clients',
};

export function Effects({ of: { effects, notes } }: { of: DryRun }) {
  const sections = (Object.keys(TITLES) as Section[]).filter((section) => effects[section].total > 0);
  const isEmpty = sections.length + effects.risks.length === 0 && !effects.incomplete && !effects.filtered;
  return (
    // With the focus here, a long list opens at its start, and Enter confirms nothing.
    <div class="effects" tabindex={-1} autofocus>
      {effects.risks.length > 0 && (
        <Notice tone="warn">
          {effects.risks.map(({ text }) => (
            <div>{text}</div>
          ))}
        </Notice>
      )}
      {sections.map((section) => (
        <List title={TITLES[section]} {...effects[section]} />
      ))}
      {isEmpty && <p>Current nodes keep their access, routes and names.</p>}
      {effects.incomplete && <p>The change is too large to compare completely. It may have other effects.</p>}
      {effects.filtered && <p>Effects that you do not have permission to view are hidden.</p>}
      {notes.length > 0 && (
        <Notice tone="plain">
          <Message text={notes.join('\n')} />
        </Notice>
      )}
    </div>
  );
}

const List = ({ title, items, total }: Listing & { title: string }) => (
  <>
    <h3>{title}</h3>
    <ul>
      {items.map(({ text }) => (
        <li>{text}</li>
      ))}
      {total > items.length && <li>and {grouped(total - items.length)} more</li>}
    </ul>
  </>
);

export const UnknownEffects = ({ reason }: { reason: string }) => (
  <Notice tone="warn">
    The server cannot preview this change: <Message text={reason} />
  </Notice>
);

export function OpenQuestion() {
  useRedraw();
  return question ? <QuestionDialog {...question} /> : null;
}

/** Opens above the dialog of the change, which so keeps its input. */
function QuestionDialog({ title, preview, details, confirmation, isSeries, answer }: Question) {
  const element = useRef<HTMLDialogElement | null>(null);
  useLayoutEffect(() => {
    const dialog = element.current!;
    dialog.showModal();
    return () => dialog.close();
  }, []);
  return (
    <dialog ref={element} class="wide" role="alertdialog" aria-labelledby="question-title" onClose={() => answer('no')}>
      <h2 id="question-title">{title}</h2>
      {details}
      {preview instanceof ApiError ? <UnknownEffects reason={preview.message} /> : <Effects of={preview} />}
      <div class="buttons">
        <Button kind="danger" onClick={() => answer('yes')}>
          {confirmation}
        </Button>
        {isSeries && (
          <Button kind="destructive" onClick={() => answer('all')}>
            Apply to all with these risks
          </Button>
        )}
        <Button onClick={() => answer('no')}>Cancel</Button>
      </div>
    </dialog>
  );
}
