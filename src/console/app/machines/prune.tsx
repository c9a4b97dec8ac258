// Dialogs that list the machines that have been absent for long, and remove them.

import { call, changeSignal } from '../api';
import { type DialogProps, type Values, openDialog } from '../form';
import { change } from '../live';
import type { Node, PreviewPruneResponse, PruneNodesResponse } from '../openapi';
import { Table } from '../table';
import { count } from '../text';
import { Notice, Time } from '../ui';
import { userName } from '../users/name';

/** Number of machines that one request can remove. */
const BATCH_MAX = 100;

interface Rule {
  notSeen: string;
  trustLastSeen: boolean;
}

export const cleanUp = (): DialogProps => ({
  title: 'Clean up nodes',
  content: <p>You can review the list before anything is removed. Connected nodes are never removed.</p>,
  submit: 'List nodes',
  fields: [
    { name: 'notSeen', label: 'Not seen for', value: '90d', hint: 'For example, 30d, 12w or 1y; at least 1d.' },
    { name: 'user', label: 'Limit to user', isOptional: true },
    { name: 'tag', label: 'Limit to tag', isOptional: true },
    {
      name: 'trustLastSeen',
      label: 'Trust the last-seen time',
      type: 'checkbox',
      hint: 'Also counts outages, clock jumps, and the time before an import or a restore.',
    },
  ],
  async action({ notSeen, user, tag, trustLastSeen }: Values) {
    const rule = { notSeen, trustLastSeen: !!trustLastSeen };
    const query = new URLSearchParams({ notSeen, user, tag, trustLastSeen: `${rule.trustLastSeen}` });
    showPreview(await call<PreviewPruneResponse>(`GET /v1/node/prune?${query}`), rule);
  },
});

function showPreview({ nodes, unconfirmed }: PreviewPruneResponse, rule: Rule) {
  const columns = {
    Node: (node: Node) => node.givenName,
    Owner: (node: Node) => node.tags.join(', ') || (node.user && userName(node.user)),
    'Last seen': (node: Node) => node.lastSeen && <Time at={node.lastSeen} />,
  };
  const content = (
    <>
      {unconfirmed > 0 && (
        <Notice tone="warn">
          The list leaves out {count(unconfirmed, 'node')} whose time offline cannot be confirmed, because the period
          includes an outage, a clock jump, an import or a restore.
        </Notice>
      )}
      <Table rows={nodes} columns={columns} id={(node) => node.id} empty="No nodes have been offline for that long." />
    </>
  );
  openDialog({
    title: `Nodes not seen for ${rule.notSeen}`,
    content,
    isWide: true,
    isDestructive: true,
    submit: `Remove ${count(nodes.length, 'node')}`,
    action: nodes.length > 0 ? remover(nodes, rule) : undefined,
  });
}

/** Returns an action that removes these machines and no others. If it is repeated, it continues. */
function remover(nodes: Node[], rule: Rule) {
  let [sent, removed] = [0, 0];
  return async () => {
    const signal = changeSignal();
    for (; sent < nodes.length; sent += BATCH_MAX) {
      if (signal.aborted) return;
      const nodeIds = nodes.slice(sent, sent + BATCH_MAX).map((node) => node.id);
      removed += (await change<PruneNodesResponse>('POST /v1/node/prune', { ...rule, nodeIds })).deleted.length;
    }
    const content = removed < nodes.length && <p>The others have connected or changed since they were listed.</p>;
    openDialog({ title: `Removed ${count(removed, 'node')}`, content });
  };
}
