// Properties of a machine that several pages show. Pure.

import { now } from '../clock';
import { hasPassed } from '../text';
import type { Machine } from '../types';

/** Time before the expiry of a key from which the console warns. */
const EXPIRY_WARNING_MS = 14 * 86_400_000;

export const isExitRoute = (route: string) => route.endsWith('/0');

/** Returns the user of a machine without tags. */
export const ownerOf = (machine: Machine) => (machine.tags.length > 0 ? null : machine.user);

/** Returns the reason for which the user of a machine is suspended. */
export const suspensionOf = (machine: Machine) => ownerOf(machine)?.suspensionReason;

export const serialNumbersOf = ({ device }: Machine) => device?.postureIdentity?.serialNumbers ?? [];

export const waitingRoutes = (machine: Machine) =>
  machine.availableRoutes.filter((route) => !machine.approvedRoutes.includes(route));

export const expiresSoon = ({ expiry }: Machine) => !hasPassed(expiry) && hasPassed(expiry, now() + EXPIRY_WARNING_MS);

/** Returns true if other machines refuse this one, whatever the policy says. */
export const isBlocked = (machine: Machine) =>
  !!(suspensionOf(machine) || machine.awaitsApproval || hasPassed(machine.expiry) || machine.device?.tailnetLockError);

export const isConnected = (machine: Machine) => machine.online && !isBlocked(machine);

/** Returns the time at which a machine was last connected, in milliseconds. */
export const seenAt = ({ lastSeen }: Machine) => (lastSeen ? Date.parse(lastSeen) : now());
