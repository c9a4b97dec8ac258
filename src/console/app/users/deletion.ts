// Deletion of a user and their nodes.

import { path } from '../api';
import { confirmRisks, risksOf } from '../dry_run';
import { change } from '../live';
import { type Named, type Request, forEach, previewRisks } from '../machines/bulk';

/** Asks about the risks of the whole deletion before the first node goes. */
export async function deleteWithNodes(id: string, nodes: Named[]) {
  const deletion = (node: Named): Request => [path`DELETE /v1/node/${node.id}`];
  // A user with nodes cannot be deleted, even in a dry run. A suspension shows what the nodes cause together.
  const together = nodes.length > 0 ? await risksOf(path`POST /v1/user/${id}/suspend`) : [];
  const all = [...together, ...(await previewRisks(nodes, deletion, {}))];
  const risks = [...new Map(all.map((risk) => [risk.text, risk])).values()];
  await confirmRisks(risks);
  const confirmed = risks.map((risk) => risk.code);
  await forEach(nodes, deletion, { confirmed })({});
  const series = { accepted: new Set(confirmed), hasMore: false };
  return change<{ warnings?: string[] }>(path`DELETE /v1/user/${id}`, undefined, { series });
}
