// Systems and versions of the clients. Pure.

import type { Machine } from '../types';

const SYSTEM_NAMES = new Map([
  ['linux', 'Linux'],
  ['windows', 'Windows'],
  ['android', 'Android'],
  ['freebsd', 'FreeBSD'],
  ['openbsd', 'OpenBSD'],
]);

export const systemOf = ({ device }: Machine) => (device ? (SYSTEM_NAMES.get(device.os) ?? device.os) : '');

/** Returns the version without the hashes of its build. */
export const versionOf = ({ device }: Machine) => device?.clientVersion.split('-')[0] ?? '';
