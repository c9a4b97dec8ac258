// Preview and confirmation of an undo or a restore.

import { ApiError, asError } from '../api';
import { type DryRun, dryRun } from '../dry_run';
import { Effects } from '../effects';
import { type DialogProps, type Field, openLater } from '../form';
import { change } from '../live';
import { Table } from '../table';
import { count } from '../text';
import { Message, Notice } from '../ui';

export interface RestoredNode {
  id: string;
  name: string;
  user: string;
  tags: string[];
  ipAddresses: string[];
  approvedRoutes: string[];
  expired: boolean;
}

type Obstacle = { subject: string; reason: string };

interface Plan {
  nodes: RestoredNode[];
  reverted: string[];
  conflicts: Obstacle[];
  permanent: Obstacle[];
}

export const NODE_COLUMNS = {
  Node: (node: RestoredNode) => (node.expired ? `${node.name} (expired)` : node.name),
  Owner: (node: RestoredNode) => node.tags.join(', ') || node.user,
  Addresses: (node: RestoredNode) => node.ipAddresses.join(', '),
  Routes: (node: RestoredNode) => node.approvedRoutes.join(', '),
};

const SKIP: Field = {
  name: 'skipConflicts',
  label: 'Skip the conflicts',
  type: 'checkbox',
  hint: 'Applies the rest. Otherwise nothing changes.',
};

/** Returns the contents of a dialog whose preview has failed. */
export const refusal = (thrown: unknown) => ({
  content: (
    <Notice tone="bad">
      <Message text={asError(thrown).message} />
    </Notice>
  ),
});

/** Opens a dialog that shows what a request would bring back, and sends it if the user agrees. */
export function review({
  title,
  submit,
  request,
  body,
}: {
  title: string;
  submit: string;
  request: string;
  body: object;
}) {
  function confirm(shown: DryRun<Plan>): Partial<DialogProps> {
    const { nodes, reverted, conflicts } = shown.response!;
    if (nodes.length + reverted.length === 0) return { content: [<p>Nothing would change.</p>, describe(shown)] };
    return {
      submit,
      content: [describe(shown), <Effects of={shown} />],
      fields: conflicts.length > 0 ? [SKIP] : [],
      async action(values) {
        const skipConflicts = SKIP.name in values;
        if (conflicts.length > 0 && !skipConflicts)
          throw new ApiError('Select this, or resolve the conflicts first.', 409, SKIP.name);
        await change(request, { ...body, skipConflicts }, { shown, describe });
      },
    };
  }
  // Without skipping, a conflict would be an error instead of a part of the preview.
  void openLater(title, dryRun<Plan>(request, { body: { ...body, skipConflicts: true } }).then(confirm, refusal));
}

function describe({ response }: DryRun<Plan>) {
  const { nodes, reverted, conflicts, permanent } = response!;
  return (
    <>
      <Obstacles title={count(conflicts.length, 'conflict')} rows={conflicts} />
      <Obstacles title="Not undone" rows={permanent} />
      {nodes.length > 0 && [
        <h3>{count(nodes.length, 'node')} will be restored</h3>,
        <Table rows={nodes} columns={NODE_COLUMNS} empty="" />,
      ]}
      {reverted.length > 0 && <Table rows={reverted} columns={{ 'Will be reverted': (text) => text }} empty="" />}
    </>
  );
}

const Obstacles = ({ title, rows }: { title: string; rows: Obstacle[] }) =>
  rows.length > 0 ? (
    <>
      <h3>{title}</h3>
      <Table
        rows={rows}
        columns={{ Change: (row) => row.subject, Reason: (row) => <Message text={row.reason} /> }}
        empty=""
      />
    </>
  ) : null;
