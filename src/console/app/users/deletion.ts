// Deletion of a user and their nodes.

import { path } from '../api';
import { confirmRisks, risksOf } from '../dry_run';
import { change } from '../live';
import { type Named, forEach } from '../machines/bulk';

/** Asks about the risks of the whole deletion before the first node goes. */
export async function deleteWithNodes(id: string, nodes: Named[]) {
  // A user with nodes cannot be deleted, even in a dry run. A suspension takes away the same access.
  const risks = nodes.length > 0 ? await risksOf(path`POST /v1/user/${id}/suspend`) : [];
  await confirmRisks(risks);
  const confirmed = risks.map((risk) => risk.code);
  await forEach(nodes, (node) => [path`DELETE /v1/node/${node.id}`], { confirmed })({});
  const series = { accepted: new Set(confirmed), hasMore: false };
  return change<{ warnings?: string[] }>(path`DELETE /v1/user/${id}`, undefined, { series });
}
