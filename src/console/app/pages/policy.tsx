// The policy: its text, forms for its groups and grants, and its history. All of them edit one draft.

import { useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { ApiError, asError } from '../api';
import { type DryRun, dryRun } from '../dry_run';
import { DialogButton, type Values } from '../form';
import { canEditPolicy, change, live } from '../live';
import { useCheck } from '../policy/check';
import { movedLine } from '../policy/diff';
import { readDirectory } from '../policy/directory';
import { NO_POLICY, type Stored, TEMPLATE, draft, readPolicy, setDraft } from '../policy/draft';
import { Editor } from '../policy/editor';
import type { Place } from '../policy/findings';
import { type FormsProps, NoForms } from '../policy/forms';
import { GrantForms } from '../policy/grants';
import { GroupForms } from '../policy/groups';
import { History } from '../policy/history';
import { isYaml } from '../policy/hujson';
import { Merge } from '../policy/merge';
import { summarize } from '../policy/summary';
import { Question } from '../policy/question';
import { openReview } from '../policy/review';
import { Findings, Verdict } from '../policy/verdict';
import { link, parameter, setParameters } from '../route';
import { Badge, Button, Loaded, Notice, Page, Tabs } from '../ui';
import './policy.css';

const TABS = ['Text', 'Groups', 'Grants', 'History'];

export function Policy() {
  const current = readPolicy();
  const show = (current: Stored) => <Workspace current={current} />;
  const content = <Loaded from={current} show={show} />;
  return current.data ? content : <Page title="Policy">{content}</Page>;
}

function Workspace({ current }: { current: Stored }) {
  // The draft was saved, by this tab or by another administrator.
  if (draft?.text === current.text) setDraft(null);
  const { text, base } = draft ?? { text: current.text, base: current };
  const summary = useMemo(() => summarize(text), [text]);
  const check = useCheck(text);
  const [place, goTo] = usePlace(current.text, text);
  const isBehind = base.etag !== current.etag;
  const setText = (text: string) => setDraft(text === base.text ? null : { text, base });
  const edit = canEditPolicy() ? setText : undefined;
  const directory = readDirectory();
  const forms: FormsProps = { text, summary, directory, edit, showLine: (line) => goTo({ line, column: 0 }) };
  const tabs = isYaml(text) ? ['Text', 'History'] : TABS;
  const tab = tabs.find((title) => title.toLowerCase() === parameter('tab')) ?? 'Text';
  const links = tabs.map((title) => [title, link('policy', { tab: title === 'Text' ? '' : title.toLowerCase() })]);
  const found = check?.text === text ? check.found : undefined;
  return (
    <Page
      title="Policy"
      summary={<Verdict check={found && check} hasTests={summary.hasTests} />}
      actions={
        draft && <DraftActions text={text} base={base} canSave={!!edit && !isBehind && check?.isValid !== false} />
      }
    >
      {current === NO_POLICY && !draft && (
        <Notice tone="plain" actions={edit && <Button onClick={() => edit(TEMPLATE)}>Use a template</Button>}>
          No policy is set, so all nodes can reach each other.
        </Notice>
      )}
      {live.session?.policyIsFile && (
        <Notice tone="plain">
          The policy comes from a file on the replicas. To edit it here, set <code>policy.mode</code> to{' '}
          <code>database</code>.
        </Notice>
      )}
      {isBehind && (
        <Merge
          base={base.text}
          mine={text}
          theirs={current.text}
          onMerged={(text) => setDraft({ text, base: current })}
        />
      )}
      <Tabs links={Object.fromEntries(links)} current={tab} />
      {tab !== 'Text' && <Findings {...forms} check={check} goTo={goTo} />}
      <div class="policy-text" hidden={tab !== 'Text'}>
        <Editor text={text} found={found} place={place} directory={directory} isReadOnly={!edit} onChange={setText} />
        <div>
          {tab === 'Text' && <Findings {...forms} check={check} goTo={goTo} />}
          <Question etag={current.etag} text={text} edit={summary.isWellFormed ? edit : undefined} />
        </div>
      </div>
      {tab === 'Groups' && (summary.isWellFormed ? <GroupForms {...forms} /> : <NoForms />)}
      {tab === 'Grants' && (summary.isWellFormed ? <GrantForms {...forms} /> : <NoForms />)}
      {tab === 'History' && <History current={current} />}
    </Page>
  );
}

/** Returns the place to which the cursor was last sent. The parameter `line` counts the lines of the policy in force. */
function usePlace(inForce: string, shown: string) {
  const [place, setPlace] = useState<Place | undefined>(undefined);
  const line = Number.parseInt(parameter('line'));
  useLayoutEffect(() => {
    if (line > 0) setPlace({ line: movedLine(inForce.split('\n'), shown.split('\n'), line), column: 0 });
  }, [line]);
  const goTo = (place: Place) => (setParameters({ tab: '', line: '' }), setPlace({ ...place }));
  return [place, goTo] as const;
}

function DraftActions({ text, base, canSave }: { text: string; base: Stored; canSave: boolean }) {
  async function save({ comment }: Values, shown?: DryRun) {
    try {
      await change('PUT /v1/policy', { policy: text, comment }, { ifMatch: base.etag, shown });
    } catch (error) {
      if (asError(error).status !== 412) throw error;
      throw new ApiError(
        'Another administrator has changed the policy. Cancel, and merge the changes into your draft.',
      );
    }
  }
  const fields = [
    { name: 'comment', label: 'Comment', hint: 'Shown with this version in the history.', isOptional: true },
  ];
  const preview = (policy: string) => dryRun('PUT /v1/policy', { body: { policy } });
  const review = () =>
    openReview({ title: 'Review changes', before: base.text, after: text, fields, submit: 'Save', preview, save });
  const discard = () => ({ title: 'Discard the draft', isDestructive: true, action: async () => setDraft(null) });
  return (
    <>
      <Badge tone="warn">Unsaved draft</Badge>
      <DialogButton dialog={discard}>Discard</DialogButton>
      <button type="button" class="primary review" disabled={!canSave} onClick={review}>
        Review changes
      </button>
    </>
  );
}
