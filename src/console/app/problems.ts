// Problems of a cluster, each with its remedy. Pure.

import { count } from './text';
import type { ClusterStatus, Member } from './types';

/** Number of log entries by which a replica that keeps up can be behind, as in `cluster status`. */
const LAG_MAX = 100;

export interface Problem {
  isSevere: boolean;
  /** Commands are between backticks. */
  text: string;
  /** Request that solves the problem. */
  remedy?: { label: string; request: string };
}

export const lagOf = (status: ClusterStatus, member: Member) =>
  member.appliedIndex === null ? null : Math.max(0, status.committedIndex - member.appliedIndex);

/** Returns the problems, the severe ones first. The server's warnings contain their remedy. */
export function problemsOf(status: ClusterStatus): Problem[] {
  const problems = status.members.flatMap((member) => problemsOfMember(status, member));
  if (!status.quorum) {
    const text =
      'This replica reaches no majority. Start the stopped replicas, or repair the network. If a majority is lost for good, ' +
      'stop a remaining one and run `hydrascale cluster recover --unsafe` there.';
    problems.unshift({ isSevere: true, text });
  } else if (status.members.filter((member) => member.voter).length < 3) {
    const text =
      'With fewer than three voters, one failure stops the cluster. Add replicas: `hydrascale cluster join-token create`.';
    problems.push({ isSevere: false, text });
  }
  if (status.upgrade.phase === 'raising' && status.upgrade.heldBy.length > 0) {
    const text = 'All replicas are upgraded. After you finalize the upgrade, the previous version no longer starts.';
    problems.push({
      isSevere: false,
      text,
      remedy: { label: 'Finalize', request: 'POST /v1/cluster/upgrade/finalize' },
    });
  }
  problems.push(...status.warnings.map((text) => ({ isSevere: false, text })));
  return problems.sort((a, b) => Number(b.isSevere) - Number(a.isSevere));
}

function problemsOfMember(status: ClusterStatus, member: Member): Problem[] {
  const [{ id, name }, lag] = [member, lagOf(status, member) ?? 0];
  if (!member.reachable) {
    const text = `${name} does not answer. Start it, or replace it with \`hydrascale cluster replace ${id}\`.`;
    return [{ isSevere: true, text }];
  }
  if (member.announced?.drained) {
    const remedy = { label: 'Undrain', request: `POST /v1/cluster/replica/${id}/undrain` };
    return [{ isSevere: false, text: `${name} is drained and serves no clients.`, remedy }];
  }
  const text = `${name} is behind by ${count(lag, 'change')}. If this lasts, check its disk and its network.`;
  return lag > LAG_MAX ? [{ isSevere: false, text }] : [];
}
