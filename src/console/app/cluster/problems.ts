// Problems of a cluster, each with its remedy. Pure.

import { count } from '../text';
import type { ClusterStatus, Member } from '../types';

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
  member.appliedIndex == null ? null : Math.max(0, status.committedIndex - member.appliedIndex);

/** Returns the problems, the severe ones first. The server's warnings contain their remedy. */
export function problemsOf(status: ClusterStatus): Problem[] {
  const problems = status.members.flatMap((member) => problemsOfMember(status, member));
  if (!status.quorum) {
    const text =
      'Too few voters work. Start the stopped replicas, or repair their disks or network. If a majority is lost for good, ' +
      'stop a remaining one and run `hydrascale cluster recover --unsafe` there.';
    problems.unshift({ isSevere: true, text });
  } else if (status.members.filter((member) => member.voter).length < 3) {
    const text = 'With fewer than three voters, one failure stops the cluster. Add replicas.';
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
  // The pages of the settings show which of them override the configuration file.
  const isProblem = (text: string) =>
    !isAboutDeadReplica(status, text) && !text.startsWith(`${status.overriddenKeys?.join(', ')}:`);
  problems.push(...status.warnings.filter(isProblem).map(plainWarning));
  return problems.sort((a, b) => Number(b.isSevere) - Number(a.isSevere));
}

/** Returns true for a warning that follows from a replica that does not answer, which has its own problem. */
function isAboutDeadReplica({ members }: ClusterStatus, text: string) {
  const dead = members.filter((member) => !member.reachable);
  return dead.some(
    ({ id, name }) => text.includes(`replica ${id} (${name})`) && /counts as dead|relay|STUN/.test(text),
  );
}

function plainWarning(warning: string): Problem {
  const text = warning
    .replace(/ \(os error \d+\)/g, '')
    .replace(/^[a-z]+ /, (word) => word[0].toUpperCase() + word.slice(1));
  return { isSevere: false, text };
}

/** Returns the state of the cluster in a few words. */
export function headlineOf(status: ClusterStatus): { tone: 'good' | 'warn' | 'bad'; text: string } {
  if (!status.quorum) return { tone: 'bad', text: 'No quorum, accepts no changes' };
  const down = status.members.filter((member) => !member.reachable).length;
  const tolerance = `tolerates ${status.toleratedFailures ? count(status.toleratedFailures, 'failure') : 'no failure'}`;
  if (down > 0) return { tone: 'bad', text: `${count(down, 'replica')} down, ${tolerance}` };
  const problems = problemsOf(status).length;
  return problems > 0
    ? { tone: 'warn', text: `${count(problems, 'warning')}, ${tolerance}` }
    : { tone: 'good', text: `Healthy, ${tolerance}` };
}

function problemsOfMember(status: ClusterStatus, member: Member): Problem[] {
  const [{ id, name }, lag] = [member, lagOf(status, member) ?? 0];
  if (!member.reachable) {
    const orReplace = status.quorum ? `, or replace it with \`hydrascale cluster replace ${id}\`` : '';
    const text = `${name} does not answer. Start it${orReplace}.`;
    return [{ isSevere: true, text }];
  }
  if (member.announced?.drained) {
    const remedy = { label: 'Undrain', request: `POST /v1/cluster/replica/${id}/undrain` };
    return [{ isSevere: false, text: `${name} is drained and serves no clients.`, remedy }];
  }
  const text = `${name} is behind by ${count(lag, 'change')}. If this lasts, check its disk and its network.`;
  return lag > LAG_MAX ? [{ isSevere: false, text }] : [];
}
