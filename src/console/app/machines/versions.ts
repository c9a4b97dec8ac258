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

/** Returns the second number of a version such as 1.90.3, which counts the releases. */
const releaseOf = (machine: Machine) => Number(/^1\.(\d+)\./.exec(versionOf(machine))?.[1]);

/** Marks the machines that are behind the newest stable release in the tailnet. Odd releases are unstable. */
export function markOutdated(machines: Machine[]) {
  const releases = machines.map(releaseOf);
  const newest = releases.reduce((newest, release) => (release % 2 === 0 ? Math.max(newest, release) : newest), 0);
  machines.forEach((machine, index) => releases[index] < newest && (machine.newerRelease = `1.${newest}`));
}
