// People and nodes as they were at the time of a record.

import { can } from '../live';
import { readMachine } from '../machines/list';
import type { Party } from '../openapi';
import { Chip } from '../ui';
import { userLink } from '../users/list';

export const ownerName = ({ user, tags }: Party) => user || tags.join(', ') || 'Unknown';

export function Owner({ of: party }: { of: Party }) {
  const { user, userId, tags } = party;
  if (!user && tags.length > 0) return tags.map((tag) => [<Chip text={tag} />, ' ']);
  return userId && can('users:read') ? <a href={userLink({ id: userId })}>{user}</a> : ownerName(party);
}

/** Links to the node if it still exists. */
export const NodeName = ({ of: { node, nodeId } }: { of: Party }) =>
  readMachine(nodeId ?? '').data ? <a href={`#/nodes/${nodeId}`}>{node}</a> : node;

export const Source = ({ of: party }: { of: Party }) => (
  <>
    <Owner of={party} />
    <small>
      from <NodeName of={party} />
    </small>
  </>
);
