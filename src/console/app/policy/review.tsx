// Effect of a policy before it is saved: its differences in text and in access.

import { asError, call } from '../api';
import { type DialogProps, openLater } from '../form';
import { machineName, readMachines } from '../machines/list';
import type { PreviewPolicyResponse as Preview } from '../openapi';
import { useRedraw } from '../redraw';
import { Table } from '../table';
import { some } from '../text';
import type { AccessEnd, AccessEntry, AccessList } from '../types';
import { Message, Notice } from '../ui';
import { conditionsOf, serviceName } from './access';
import { Diff } from './editor';

const NAMES_MAX = 6;

interface ReviewProps extends Pick<DialogProps, 'title' | 'fields' | 'submit' | 'action'> {
  before: string;
  after: string | Promise<string>;
}

/** Opens the review of a text. If the server would refuse the text, it shows the reason and offers no action. */
export const openReview = ({ title, ...props }: ReviewProps) => openLater(title, review(props));

async function review({ before, after, ...dialog }: Omit<ReviewProps, 'title'>) {
  let difference;
  try {
    const policy = await after;
    difference = <Diff before={before} after={policy} />;
    const preview = await call<Preview>('POST /v1/policy/preview', { body: { policy } });
    return { ...dialog, content: [<Effect {...preview} />, difference] };
  } catch (error) {
    return { content: [failure(error), difference] };
  }
}

export const failure = (error: unknown) => (
  <Notice tone="bad">
    <Message text={asError(error).message} />
  </Notice>
);

function Effect({ gained, lost, warnings }: Preview) {
  useRedraw();
  return (
    // With the focus here, a long review opens at its start.
    <div class="effect" tabindex={-1} autofocus>
      {warnings.length > 0 && (
        <Notice tone="warn">
          <Message text={warnings.join('\n')} />
        </Notice>
      )}
      <p class="quiet">The lists cover the nodes that exist now. The rules also apply to nodes that join later.</p>
      <h3>Who gains access</h3>
      <AccessTable list={gained} empty="No node gains access." />
      <h3>Who loses access</h3>
      <AccessTable list={lost} empty="No node loses access." />
      <h3>Text</h3>
    </div>
  );
}

/** Returns the first machines and networks of one end of an entry. */
export function hostNames(list: AccessList, { hosts }: AccessEnd) {
  const { nodes, networks } = list.hosts[hosts];
  const names = nodes.map((id, index) => (index < NAMES_MAX ? machineName(id) : id));
  return [some(names, NAMES_MAX), some(networks, NAMES_MAX)].filter(Boolean).join('; ');
}

export const Incomplete = () => (
  <Notice tone="warn">The policy is too large to evaluate. This list is not reliable.</Notice>
);

function AccessTable({ list, empty }: { list: AccessList; empty: string }) {
  const end = (end: AccessEnd) => [<code>{end.selector}</code>, <small>{hostNames(list, end)}</small>];
  const columns = {
    From: (entry: AccessEntry) => end(entry.src),
    To: (entry: AccessEntry) => [end(entry.dst), <small>{conditionsOf(list, entry, readMachines().data ?? [])}</small>],
    Ports: (entry: AccessEntry) => entry.services.map(serviceName).join(', '),
    Rule: (entry: AccessEntry) => (entry.line ? `line ${entry.line}` : 'default'),
  };
  return (
    <>
      {!list.complete && <Incomplete />}
      {(list.complete || list.entries.length > 0) && <Table rows={list.entries} columns={columns} empty={empty} />}
    </>
  );
}
