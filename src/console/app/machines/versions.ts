// Systems and versions of the clients. Pure.

import type { Machine } from '../types';

const SYSTEM_NAMES = new Map([
  ['linux', 'Linux'],
  ['windows', 'Windows'],
  ['android', 'Android'],
  ['freebsd', 'FreeBSD'],
  ['openbsd', 'OpenBSD'],
]);

export const systemName = (os: string) => SYSTEM_NAMES.get(os) ?? os;

export const systemOf = ({ device }: Machine) => systemName(device?.os ?? '');

/** Returns the version without the hashes of its build. */
export const versionOf = ({ device }: Machine) => device?.clientVersion.split('-')[0] ?? '';
