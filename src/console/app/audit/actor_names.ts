// Actors as a filter or a form shows them. Pure.

import type { AuditActor } from '../openapi';

/** The server names a user by the ID if the name is missing or not unique. */
export function actorName({ actor, description }: AuditActor) {
  const id = /^user:(\d+)$/.exec(actor)?.[1];
  return id ? `${description.trim() || 'Unnamed account'}, user ${id}` : actor;
}

/** Returns the value for the API of a text that was typed, or that `actorName` has returned. */
export const actorIn = (text: string) => text.replace(/^.*, user (\d+)$/s, 'user:$1');

/** Omits an address that a person or an earlier actor has in another case. */
export function distinctActors(actors: AuditActor[]) {
  const seen = new Set(actors.flatMap(({ description }) => description.toLowerCase().split(' ')));
  return actors.filter(({ actor, description }) => {
    const address = actor.toLowerCase();
    return description || !address.includes('@') || (!seen.has(address) && seen.add(address));
  });
}
