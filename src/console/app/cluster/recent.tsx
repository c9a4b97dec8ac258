// Leaders, outages and clients over the time for which this tab has been open.

import { area, curveStepAfter } from 'd3-shape';
import { count, duration } from '../text';
import { Status, Time } from '../ui';
import { type Sample, eventsOf, periodsOf } from './timeline';

/** Shortest time on the axis. */
const SPAN_MIN_MS = 120_000;
const EVENTS_SHOWN = 4;
const TONES = { leader: 'good', up: 'plain', down: 'bad' } as const;

export function Recent({ samples, names }: { samples: Sample[]; names: string[] }) {
  const now = samples.at(-1)?.to ?? 0;
  const span = Math.max(SPAN_MIN_MS, now - (samples[0]?.from ?? now));
  const x = (time: number) => 100 * (1 - (now - time) / span);
  const total = (sample: Sample) => Object.values(sample.streams).reduce((sum, it) => sum + it, 0);
  const most = Math.max(1, ...samples.map(total));
  const chart = area<Sample>(
    (it) => x(it.from),
    100,
    (it) => 100 - (92 * total(it)) / most,
  ).curve(curveStepAfter);
  const events = eventsOf(samples).slice(0, EVENTS_SHOWN);
  return (
    <div class="recent card">
      <div class="lanes">
        {names.map((name) => [
          <span>{name}</span>,
          <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
            {periodsOf(samples, name).map(({ from, to, state }) => (
              <rect class={state} x={x(from)} width={x(to) - x(from)} height={100} />
            ))}
          </svg>,
        ])}
        <span>Clients</span>
        <svg
          class="chart"
          viewBox="0 0 100 100"
          preserveAspectRatio="none"
          role="img"
          aria-label={`At most ${count(most, 'client')}`}
        >
          <path d={chart([...samples, ...samples.slice(-1).map((it) => ({ ...it, from: now }))]) ?? ''} />
        </svg>
        <div class="axis">
          <small class="measured">{duration(span)} ago</small>
          <small>now</small>
        </div>
      </div>
      <div class="legend">
        <Status tone="good">Leader</Status>
        <Status tone="plain">Follower</Status>
        <Status tone="bad">Down</Status>
      </div>
      <ul class="events">
        {events.length === 0 && <li class="quiet">No change of leader and no outage since this tab was opened.</li>}
        {events.map(({ at, state, text }) => (
          <li>
            <Status tone={TONES[state]}>{text}</Status> <Time at={new Date(at).toISOString()} />
          </li>
        ))}
      </ul>
    </div>
  );
}
