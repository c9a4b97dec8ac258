// Choices for the key expiry of machines, and their requests. Pure.

import { ApiError, path } from '../api';
import { now } from '../clock';
import { hasPassed } from '../text';
import type { Machine } from '../types';
import type { Request } from './bulk';

const EXTENSION_DAYS = [7, 30, 90];

/** Returns the day of a time in the browser's time zone, as a date field has it. */
export function dayOf(time: string) {
  const date = new Date(time);
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 10);
}

export const currentChoice = ({ expiry }: Machine) => (!expiry ? 'disable' : hasPassed(expiry) ? 'now' : 'date');

/** Returns the choices with their labels, without those that would change none of the machines. */
export function expiryChoices(machines: Machine[]) {
  const states = machines.map(currentChoice);
  const extensions = EXTENSION_DAYS.map((days) => [`${days}`, `Extend by ${days} days`]);
  return [
    ['date', 'Expire on a date'],
    ...(states.some((state) => state !== 'disable') ? extensions : []),
    ...(states.includes('disable') ? [['enable', "Turn on expiry: the tailnet's key lifetime, or else 180 days"]] : []),
    ['disable', 'Never expire'],
    ['now', states.every((state) => state === 'now') ? 'Stay expired' : 'Expire now, and require a new login'],
  ];
}

/** Returns the last second of a day in the browser's time zone, and throws unless that is in the future. */
export function endOfDay(day = '') {
  const end = Date.parse(`${day}T23:59:59`);
  if (isNaN(end)) throw new ApiError('Enter a complete date.', 400, 'body.day');
  if (end <= now()) throw new ApiError('This date has passed. Enter a later one.', 400, 'body.day');
  return end;
}

/** Returns nothing if the choice leaves the machine as it is. */
export function expiryRequest(machine: Machine, choice: string, day?: string): Request | undefined {
  const { id, expiry } = machine;
  const expire = (body: object): Request => [path`POST /v1/node/${id}/expire`, body];
  const at = (ms: number) => expire({ expiry: new Date(ms).toISOString() });
  const isCurrent = choice === currentChoice(machine);
  if (choice === 'date') return isCurrent && dayOf(expiry!) === day ? undefined : at(endOfDay(day));
  if (choice === 'disable') return isCurrent ? undefined : expire({ disableExpiry: true });
  if (choice === 'now') return isCurrent ? undefined : expire({});
  if (choice === 'enable') return expiry ? undefined : [path`POST /v2/device/${id}/key`, { keyExpiryDisabled: false }];
  return expiry ? at(Math.max(now(), Date.parse(expiry)) + Number(choice) * 86_400_000) : undefined;
}
