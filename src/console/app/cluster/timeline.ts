// What this tab has seen of the cluster in the last hour. Pure.

import type { ClusterStatus } from '../types';

export const SPAN_MS = 3600_000;
/** Time after which a state that has not changed is sampled again, for the chart of clients. */
const SAMPLE_MS = 10_000;
/** A longer time between two looks is a gap, as when the tab was hidden. */
const GAP_MS = 15_000;

export type ReplicaState = 'leader' | 'up' | 'down';

/** Period in which the states of the replicas were the same. Times are in milliseconds since 1970. */
export interface Sample {
  from: number;
  to: number;
  /** By the name of the replica. */
  states: Record<string, ReplicaState>;
  streams: Record<string, number>;
}

/** Returns the samples with a new status, and without those that are too old. */
export function withStatus(samples: Sample[], { members, leader, quorum }: ClusterStatus, now: number): Sample[] {
  const stateOf = (id: number, isReachable: boolean): ReplicaState =>
    !isReachable ? 'down' : id === leader && quorum ? 'leader' : 'up';
  const states = Object.fromEntries(members.map((it) => [it.name, stateOf(it.id, it.reachable)]));
  const streams = Object.fromEntries(members.map((it) => [it.name, (it.reachable && it.announced?.streams) || 0]));
  const kept = samples.filter((it) => it.to > now - SPAN_MS && it.to <= now);
  const last = kept.at(-1);
  if (!last || now - last.to > GAP_MS) return [...kept, { from: now, to: now, states, streams }];
  const earlier = [...kept.slice(0, -1), { ...last, to: now }];
  const isSame = JSON.stringify(last.states) === JSON.stringify(states) && now - last.from < SAMPLE_MS;
  return isSame ? earlier : [...earlier, { from: now, to: now, states, streams }];
}

/** Returns the periods of one replica, with equal neighbours joined. */
export function periodsOf(samples: Sample[], name: string) {
  const periods: { from: number; to: number; state: ReplicaState }[] = [];
  for (const { from, to, states } of samples.filter((it) => name in it.states)) {
    const last = periods.at(-1);
    if (last?.state === states[name] && last.to === from) last.to = to;
    else periods.push({ from, to, state: states[name] });
  }
  return periods;
}

/** Returns the changes of the replicas' states in words, the newest first. */
export function eventsOf(samples: Sample[]) {
  const events = samples.slice(1).flatMap(({ from, states }, index) =>
    Object.entries(states).flatMap(([name, state]) => {
      const before = samples[index].states[name];
      const texts = [
        before !== 'down' && state === 'down' && 'stopped answering',
        before === 'down' && state !== 'down' && 'answers again',
        before !== 'leader' && state === 'leader' && 'became the leader',
      ];
      return texts.filter((text) => text !== false).map((text) => ({ at: from, state, text: `${name} ${text}` }));
    }),
  );
  return events.reverse();
}
