// Editor of the policy. A draft remembers the version from which it started, and outlasts a reload of the tab.

import { ApiError, asError, call } from '../api';
import { Fragment, h, redraw, useEffect, useState } from '../dom';
import { DialogButton, Form, openDialog } from '../form';
import { can, change, read } from '../live';
import { Editor, type Finding, findings } from '../policy/editor';
import { History, type Stored } from '../policy/history';
import { Merge } from '../policy/merge';
import { Question } from '../policy/question';
import { Review, preview } from '../policy/review';
import { Loaded } from '../ui';

const DRAFT = 'hydrascale.draft';
/** Time without typing after which the server checks the text. */
const CHECK_DELAY_MS = 400;
const NO_POLICY: Stored = {
  text: '{\n  // All machines can reach each other.\n  "grants": [\n    {"src": ["*"], "dst": ["*"], "ip": ["*"]},\n  ],\n}\n',
  etag: 'ts-default',
};

let draft: { text: string; base: Stored } | null = JSON.parse(sessionStorage.getItem(DRAFT) ?? 'null');

function setDraft(next: typeof draft) {
  draft = next;
  sessionStorage.setItem(DRAFT, JSON.stringify(next));
  redraw();
}

export function Policy() {
  const history = read<{ versions: unknown[] }>('/v1/policy/history');
  if (!history.data?.versions.length) return <Loaded from={history} show={() => <Page current={NO_POLICY} />} />;
  const stored = read<{ policy: string }>('/v1/policy');
  // A text field has only line feeds.
  const show = ({ policy }: { policy: string }) => (
    <Page current={{ text: policy.replace(/\r\n?/g, '\n'), etag: stored.etag! }} />
  );
  return <Loaded from={stored} show={show} />;
}

function Page({ current }: { current: Stored }) {
  // The draft was saved, by this tab or by another administrator.
  if (draft?.text === current.text) setDraft(null);
  const { text, base } = draft ?? { text: current.text, base: current };
  const check = useCheck(text);
  const isBehind = base.etag !== current.etag;
  const edit = (text: string) => setDraft(text === base.text ? null : { text, base });
  return (
    <>
      {current === NO_POLICY && <p>No policy is set, so all machines can reach each other.</p>}
      <Editor text={text} found={check?.found ?? []} isReadOnly={!can('policy_file')} onChange={edit} />
      <p role="status" class="quiet">
        {!check
          ? 'Checking…'
          : check.isValid
            ? 'The policy is valid, and its tests pass.'
            : 'The policy cannot be saved.'}
      </p>
      {draft && !isBehind && (
        <Form submit="Review changes" action={() => review(text, base)}>
          <DialogButton dialog={discard}>Discard</DialogButton>
        </Form>
      )}
      {isBehind && (
        <Merge
          base={base.text}
          mine={text}
          theirs={current.text}
          onMerged={(text) => setDraft({ text, base: current })}
        />
      )}
      <Question etag={current.etag} />
      <History current={current} />
    </>
  );
}

/** Returns the server's errors and warnings about a text, once they have arrived. */
function useCheck(text: string) {
  const [check, setCheck] = useState<{ text: string; isValid: boolean; found: Finding[] } | undefined>(undefined);
  useEffect(() => {
    let isWanted = true;
    const run = async () => {
      const result = await call<{ warnings?: string[] }>('POST /v1/policy/check', { body: { policy: text } }).catch(
        asError,
      );
      if (!isWanted) return;
      if (!(result instanceof ApiError))
        setCheck({ text, isValid: true, found: findings(result.warnings ?? [], false) });
      else if (result.location) setCheck({ text, isValid: false, found: findings(result.message.split('\n'), true) });
      else if (result.status === 0 || result.status >= 429) timer = setTimeout(run, 5 * CHECK_DELAY_MS);
      else setCheck({ text, isValid: false, found: findings([result.message], true) });
    };
    let timer = setTimeout(run, check ? CHECK_DELAY_MS : 0);
    return () => ((isWanted = false), clearTimeout(timer));
  }, [text]);
  return check?.text === text ? check : undefined;
}

async function review(policy: string, base: Stored) {
  const content = <Review before={base.text} after={policy} preview={await preview(policy)} />;
  async function save() {
    try {
      await change('PUT /v1/policy', { policy }, { ifMatch: base.etag });
    } catch (error) {
      // After a conflict, the page offers the merge.
      if (asError(error).status !== 412) throw error;
    }
  }
  openDialog({ title: 'Review changes', content, submit: 'Save', action: save });
}

const discard = () => ({ title: 'Discard the draft', isDestructive: true, action: async () => setDraft(null) });
