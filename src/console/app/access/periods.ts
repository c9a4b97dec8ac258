// Periods of reports, in the browser's time zone, and their places on a timeline. Pure.

const DAY_MS = 86_400_000;

/** Without an end, a period lasts until now; without a start, it has all that is kept. */
type Period = { since?: Date; until?: Date };
export type Presets = Record<string, (now: Date) => Period>;

const quarter = (now: Date, offset: number) =>
  new Date(now.getFullYear(), 3 * (Math.floor(now.getMonth() / 3) + offset));

export const lastDays = (days: number) => (now: Date) => ({ since: new Date(now.getTime() - days * DAY_MS) });

export const PRESETS: Presets = {
  'Last 30 days': lastDays(30),
  'This quarter': (now) => ({ since: quarter(now, 0) }),
  'Last quarter': (now) => ({ since: quarter(now, -1), until: quarter(now, 0) }),
  'Last 365 days': lastDays(365),
};

/** Returns the period that includes both days, which are written as `2027-01-31`. */
export function daysFrom(first: string, last: string): Period {
  const [since, until] = [first, last].map((day) => new Date(`${day}T00:00`));
  until.setDate(until.getDate() + 1);
  return last ? { since, until } : { since };
}

/** Returns the start and the length of a bar, in percent of the timeline. */
export function placeOf(row: { start: string; end?: string | null }, timeline: { since: string; until: string }) {
  const [since, until] = [timeline.since, timeline.until].map(Date.parse);
  const percent = (time: string) => (100 * (Date.parse(time) - since)) / Math.max(until - since, 1);
  return { start: percent(row.start), length: percent(row.end ?? timeline.until) - percent(row.start) };
}
