// Leaders, outages, clients and relayed traffic of the last hour.

import { area } from 'd3-shape';
import { read } from '../live';
import type { GetClusterHistoryResponse as ClusterHistory } from '../openapi';
import { count, duration, rate } from '../text';
import type { Member } from '../types';
import { Loaded, Status, Time } from '../ui';
import { type Step, axisOf, clientsOf, periodsOf, trafficOf } from './timeline';

/** Smallest width of an outage in percent of the axis, so that one of a few seconds is visible. */
const OUTAGE_WIDTH_MIN = 0.6;
const TONES: Record<string, 'good' | 'bad'> = { leader: 'good', down: 'bad', quorumLost: 'bad' };

export const readHistory = () => read<ClusterHistory>('/v1/cluster/history', true);

export function Recent({ members }: { members: Member[] }) {
  const show = (history: ClusterHistory) => (
    <>
      <div class="timelines">
        {members.map(({ id, name }) => [<span>{name}</span>, <ReplicaTimeline history={history} id={id} />])}
        <span>Clients</span>
        <Chart history={history} steps={clientsOf(history)} format={(clients) => count(clients, 'client')} />
        <span>Relayed</span>
        <Chart history={history} steps={trafficOf(history)} format={rate} />
        <div class="axis">
          <small>{duration(axisOf(history).span)} ago</small>
          <small>now</small>
        </div>
      </div>
      <div class="legend">
        <Status tone="good">Leader</Status>
        <Status tone="plain">Up</Status>
        <Status tone="bad">Down</Status>
      </div>
      <ul class="events" tabIndex={0} aria-label="Leaders and outages">
        {history.events.length === 0 && <li class="quiet">No leader changes or outages in this period.</li>}
        {[...history.events].reverse().map(({ time, kind, text }) => (
          <li>
            <Status tone={TONES[kind] ?? 'plain'}>{text}</Status> <Time at={time} />
          </li>
        ))}
      </ul>
    </>
  );
  return (
    <div class="recent card">
      <Loaded from={readHistory()} show={show} />
    </div>
  );
}

/** Current relayed traffic of one replica, with a small chart. */
export function Relayed({ member }: { member: Member }) {
  const history = readHistory().data;
  if (!history) return null;
  const steps = trafficOf(history, member.id);
  return (
    <div class="relayed">
      <Chart history={history} steps={steps} format={rate} />
      {member.reachable && rate(steps.at(-1)?.value ?? 0)}
    </div>
  );
}

function ReplicaTimeline({ history, id }: { history: ClusterHistory; id: number }) {
  const { x } = axisOf(history);
  const show = ({ from, to, value }: Step<string>) => {
    const width = Math.max(x(to) - x(from), value === 'down' ? OUTAGE_WIDTH_MIN : 0);
    return (
      <rect class={value} x={x(to) - width} width={width} height={100}>
        <title>{`${value} for ${duration(to - from)}`}</title>
      </rect>
    );
  };
  return (
    <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
      {periodsOf(history, id).map(show)}
    </svg>
  );
}

function Chart(props: { history: ClusterHistory; steps: Step[]; format: (value: number) => string }) {
  const { x } = axisOf(props.history);
  const most = Math.max(0, ...props.steps.map((step) => step.value));
  const bar = ({ from, to, value }: Step) => area<number>(x, 100, 100 - (92 * value) / (most || 1))([from, to]);
  const label = `up to ${props.format(most)}`;
  return (
    <div class="chart" role="img" aria-label={label} title={label}>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none">
        <path d={props.steps.map(bar).join('')} />
      </svg>
      <small>{label}</small>
    </div>
  );
}
