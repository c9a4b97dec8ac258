// Owners of the tailnet. Pure.

import type { User } from '../types';

/** Returns true if the tailnet has active owners, and all of them are chosen. */
export function includesAllOwners(chosen: User[], all: User[]) {
  const owners = all.filter((user) => user.role === 'owner' && !user.suspendedBy && !user.mustLogInBy);
  return owners.length > 0 && owners.every((owner) => chosen.some((user) => user.id === owner.id));
}
