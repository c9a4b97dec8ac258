// Problems of a cluster, each with its remedy. Pure.

import type { Finding, ReplicaState } from '../openapi';
import { count } from '../text';
import type { ClusterStatus, Member } from '../types';

/** Number of log entries by which a replica that keeps up can be behind, as in `cluster status`. */
const LAG_MAX = 100;

/** Codes of the findings that follow from a replica that does not answer. */
const SYMPTOMS_OF_OUTAGE = ['replica_dead', 'relay_address_failing', 'stun_address_failing'];

export const NO_QUORUM = 'No quorum, changes are blocked';

export interface Problem {
  isSevere: boolean;
  /** Commands are between backticks. */
  text: string;
  /** Request that solves the problem. */
  remedy?: { label: string; request: string };
}

export const lagOf = (status: ClusterStatus, member: Member) =>
  member.appliedIndex == null ? null : Math.max(0, status.committedIndex - member.appliedIndex);

/** Returns the problems, the severe ones first. */
export function problemsOf(status: ClusterStatus): Problem[] {
  const problems = status.members.flatMap((member) => problemsOfMember(status, member));
  if (!status.quorum) {
    const text =
      'Too few voters are available. Start the stopped replicas, or fix the problems they report. If a majority is permanently lost, ' +
      'stop the rest and run `hydrascale cluster recover --unsafe` on the one with the newest data.';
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
  const findings = status.findings.filter((finding) => !isAboutDeadReplica(status, finding));
  problems.push(...findings.map(problemOfFinding));
  return problems.sort((a, b) => Number(b.isSevere) - Number(a.isSevere));
}

/** Returns true for a finding that follows from replicas that do not answer, which have their own problems. */
function isAboutDeadReplica({ members }: ClusterStatus, { code, replicas }: Finding) {
  const isDown = (id: number) => members.some((member) => member.id === id && !member.reachable);
  return SYMPTOMS_OF_OUTAGE.includes(code) && replicas?.every(isDown);
}

/** Capitalizes a plain first word, but not a name such as `dns.base_domain`. */
const sentence = (text: string) => `${text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase())}.`;

const problemOfFinding = ({ severity, problem, remedy }: Finding): Problem => ({
  isSevere: severity === 'error',
  text: [problem, remedy].filter(Boolean).map(sentence).join(' '),
});

/** Returns the state of the cluster in a few words. */
export function headlineOf(status: ClusterStatus): { tone: 'good' | 'warn' | 'bad'; text: string } {
  if (!status.quorum) return { tone: 'bad', text: NO_QUORUM };
  const down = status.members.filter((member) => !member.reachable).length;
  const tolerance = `tolerates ${status.toleratedFailures ? count(status.toleratedFailures, 'failure') : 'no failures'}`;
  if (down > 0) return { tone: 'bad', text: `${count(down, 'replica')} down, ${tolerance}` };
  const problems = problemsOf(status);
  const errors = problems.filter((problem) => problem.isSevere).length;
  if (errors > 0) return { tone: 'bad', text: `${count(errors, 'error')}, ${tolerance}` };
  return problems.length > 0
    ? { tone: 'warn', text: `${count(problems.length, 'warning')}, ${tolerance}` }
    : { tone: 'good', text: `Healthy, ${tolerance}` };
}

/** Compares the voters that the responding replica can reach with the size of a quorum. */
export function describeReach(replicas: ReplicaState[]) {
  const local = replicas.find((replica) => replica.local);
  const subject = local ? `Replica ${local.name}` : 'This replica';
  const voters = replicas.filter((replica) => replica.voter);
  const reached = `${voters.filter((voter) => voter.reachable).length} of ${count(voters.length, 'voter')}`;
  return `${subject} can reach ${reached}. A quorum needs ${Math.floor(voters.length / 2) + 1}.`;
}

function problemsOfMember(status: ClusterStatus, member: Member): Problem[] {
  const [{ id, name }, lag] = [member, lagOf(status, member) ?? 0];
  if (!member.reachable) {
    const orReplace = status.quorum ? `, or replace it with \`hydrascale cluster replace ${name}\`` : '';
    const text = `${name} is not responding. Start it${orReplace}.`;
    return [{ isSevere: true, text }];
  }
  if (member.announced?.drained) {
    const remedy = { label: 'Undrain', request: `POST /v1/cluster/replica/${id}/undrain` };
    return [{ isSevere: false, text: `${name} is drained and serves no clients.`, remedy }];
  }
  const text = `${name} is behind by ${count(lag, 'change')}. If this continues, check its disk and network.`;
  return lag > LAG_MAX ? [{ isSevere: false, text }] : [];
}
