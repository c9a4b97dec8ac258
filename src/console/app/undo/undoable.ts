// Audit records for which the console offers an undo. The server makes the final decision. Pure.

import type { AuditRecord } from '../types';

/** Time for which the server keeps the changes. */
const UNDO_PERIOD_MS = 7 * 86_400_000;

const UNDOABLE_ACTIONS = [
  /^(access_group|device_approval|service|settings)\./,
  /^(dns|policy)\.(?!load$)/,
  /^node\.(approve|delete|delete_posture|expire|move|prune|rename|undelete)$/,
  /^node\.set_(address|approval|attributes|posture|routes|tags)$/,
  /^user\.(create|delete|rename|set_role|undelete)$/,
  /^(audit\.undo|review\.apply)$/,
];

export const isUndoable = ({ action, actor, chain, result, target, time }: AuditRecord, now: number) =>
  result === 'done' &&
  chain.startsWith('changes') &&
  !actor.startsWith('scim:') &&
  !(action === 'review.apply' && /, (revoke the temporary|end the guest) access of /.test(target)) &&
  now - Date.parse(time) < UNDO_PERIOD_MS &&
  UNDOABLE_ACTIONS.some((pattern) => pattern.test(action));
