// Periods and series from the history of the cluster. Pure.

import type { GetClusterHistoryResponse as ClusterHistory, HistorySample, ReplicaSample } from '../openapi';

/** Shortest time on the axis. */
const SPAN_MIN_MS = 120_000;
/** Shortest time over which a rate is averaged. Counters arrive once a second, so a short sample is imprecise. */
const RATE_MS = 5000;

/** Value in a period. Times are in milliseconds since 1970. */
export interface Step<T = number> {
  from: number;
  to: number;
  value: T;
}

const stepOf = <T>({ from, to }: HistorySample, value: T) => ({ from: Date.parse(from), to: Date.parse(to), value });
const sum = (replicas: ReplicaSample[], field: 'streams' | 'relayedBytes') =>
  replicas.reduce((total, replica) => total + replica[field], 0);

/** Returns the length of the time axis, and the position of a time on it in percent. */
export function axisOf({ time, samples }: ClusterHistory) {
  const now = Date.parse(time);
  const span = Math.max(SPAN_MIN_MS, now - Date.parse(samples[0]?.from ?? time));
  return { span, x: (at: number) => 100 * (1 - (now - at) / span) };
}

/** Returns the states of one replica, with equal neighbours joined. */
export function periodsOf({ samples }: ClusterHistory, id: number) {
  const periods: Step<string>[] = [];
  for (const sample of samples) {
    const [replica, last] = [sample.replicas.find((sampled) => sampled.id === id), periods.at(-1)];
    if (!replica) continue;
    const step = stepOf(sample, !replica.reachable ? 'down' : replica.leader ? 'leader' : 'up');
    if (last?.value === step.value && last.to === step.from) last.to = step.to;
    else periods.push(step);
  }
  return periods;
}

export const clientsOf = ({ samples }: ClusterHistory) =>
  samples.map((sample) => stepOf(sample, sum(sample.replicas, 'streams')));

/** Returns the relayed bytes per second of one replica, or of all. */
export function trafficOf({ samples }: ClusterHistory, id?: number): Step[] {
  const steps: Step[] = [];
  for (const sample of samples) {
    const replicas = sample.replicas.filter((replica) => id === undefined || replica.id === id);
    const [step, last] = [stepOf(sample, sum(replicas, 'relayedBytes')), steps.at(-1)];
    if (last?.to === step.from && step.to - step.from < RATE_MS)
      Object.assign(last, { to: step.to, value: last.value + step.value });
    else steps.push(step);
  }
  return steps.map((step) => ({ ...step, value: (1000 * step.value) / Math.max(1000, step.to - step.from) }));
}
