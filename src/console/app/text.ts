// Formatting and parsing of short texts.

import { now } from './clock';

const UNITS: [string, number][] = [
  ['year', 365 * 86_400_000],
  ['day', 86_400_000],
  ['hour', 3_600_000],
  ['minute', 60_000],
  ['second', 1000],
];

/** Separates thousands. The first call of `toLocaleString` would take as long as rendering a page. */
export const grouped = (number: number) => String(number).replace(/\B(?=(\d{3})+$)/g, ',');

/** Orders names so that `web-2` is before `web-10`. */
export const compareNames = new Intl.Collator('en', { numeric: true }).compare;

export const count = (number: number, noun: string) => `${grouped(number)} ${noun}${number === 1 ? '' : 's'}`;

/** Rounds a distance in time to its largest unit. */
export function duration(ms: number) {
  const [unit, size] = UNITS.find(([, size]) => ms >= size) ?? UNITS[UNITS.length - 1];
  return count(Math.round(ms / size), unit);
}

/** Joins the first items, and counts the others. */
export const some = (items: string[], max: number) =>
  items.slice(0, max).join(', ') + (items.length > max ? ` and ${items.length - max} more` : '');

/** Splits a list at commas and white space. */
export const words = (text: string) => text.split(/[\s,]+/).filter(Boolean);

/** Splits a list of names that can contain spaces, such as the groups of an identity provider. */
export const items = (text: string) =>
  text
    .split(/\s*[,\n]\s*/)
    .map((item) => item.trim())
    .filter(Boolean);

export const hasPassed = (time: string | null, at = now()) => time !== null && Date.parse(time) <= at;

export const inDays = (days: string) => new Date(now() + Number(days) * 86_400_000).toISOString();

/** Returns a text as one word of a POSIX shell. */
export const shellWord = (text: string) =>
  /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;

/** Marks the characters that reorder text or break a line, with which a comment could disguise a rule. */
export const withoutControls = (text: string) => text.replace(/[\p{Bidi_Control}\u2028\u2029]/gu, '\ufffd');

const DAY_MS = 86_400_000;
const SHORT_UNITS = { y: 365 * DAY_MS, w: 7 * DAY_MS, d: DAY_MS, h: 3_600_000, m: 60_000, s: 1000 };

/** Returns the milliseconds of a text such as `1h30m`, as the command line takes it; 0 for another text. */
export function parseDuration(text: string) {
  const parts = /^(\d+ ?[ywdhms] ?)+$/.test(text.trim()) ? [...text.matchAll(/(\d+) ?([ywdhms])/g)] : [];
  return parts.reduce((sum, [, number, unit]) => sum + Number(number) * SHORT_UNITS[unit as 'd'], 0);
}

/** Splits a time into days, hours, minutes and seconds, without the parts that are 0. */
function partsOf(ms: number): [number, string][] {
  const parts = UNITS.slice(1).map(([unit, size], index): [number, string] => [
    Math.floor((index > 0 ? ms % UNITS[index][1] : ms) / size),
    unit,
  ]);
  return ms < 1000 ? [[0, 'second']] : parts.filter(([number]) => number > 0);
}

/** Returns a time that somebody has set, such as `1 day 12 hours`. */
export const exactDuration = (ms: number) =>
  partsOf(ms)
    .map(([number, unit]) => count(number, unit))
    .join(' ');

/** Returns an exact time in the form that `parseDuration` reads, such as `1d12h`. */
export const shortDuration = (ms: number) =>
  partsOf(ms)
    .map(([number, unit]) => number + unit[0])
    .join('');

/** Returns an amount of memory or disk space, such as `1.5 GiB`. */
export function size(bytes: number) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = units.findLastIndex((_, power) => power === 0 || bytes >= 1024 ** power);
  return `${Number((bytes / 1024 ** power).toFixed(1))} ${units[power]}`;
}

export function rate(bytesPerSecond: number) {
  const units = ['B/s', 'kB/s', 'MB/s', 'GB/s'];
  const rounded = Number(Math.round(bytesPerSecond).toPrecision(2));
  const power = [1e3, 1e6, 1e9].filter((threshold) => rounded >= threshold).length;
  return `${rounded / 1000 ** power} ${units[power]}`;
}

/** Returns an identifier of the API as words, such as "Node key expired" for `nodeKeyExpired` or `node_key_expired`. */
export function titleOf(identifier: string) {
  const parts = identifier.match(/[A-Z]{2,}(?![a-z])|[A-Z]?[a-z\d]+/g) ?? [];
  const text = parts.map((part) => (/^[A-Z]{2}/.test(part) ? part : part.toLowerCase())).join(' ');
  return text.charAt(0).toUpperCase() + text.slice(1);
}
/** Replaces the times of the API in a text by times in the browser's language and time zone. */
export const withLocalTimes = (text: string) =>
  text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (time) =>
    isNaN(Date.parse(time))
      ? time
      : new Date(time).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' }),
  );

let exactFormat: Intl.DateTimeFormat | undefined;

/** Returns a time for an auditor: to the second, and with its time zone. */
export const exactTime = (time: string) =>
  (exactFormat ??= new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'long' })).format(
    new Date(time),
  );

/** Rewords the position in a message about the policy, for a form that does not show the policy. */
export const withPolicyLine = (message: string) =>
  message.replace(/^line (\d+), column \d+: (.*)$/s, '$2 (line $1 of the policy)');
