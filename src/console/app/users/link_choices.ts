// Accounts to which a user can be linked. Pure.

import type { LinkUsersRequest, ProviderStatus } from '../openapi';
import type { User } from '../types';
import { userName } from './name';

type Provider = Pick<ProviderStatus, 'name' | 'issuer'>;

export interface LinkChoice {
  label: string;
  request: LinkUsersRequest;
}

/** Returns the subject of the user's account at a provider, if the user has one there. */
function subjectAt({ issuer }: Provider, { providerId }: User) {
  const split = providerId.lastIndexOf('/');
  if (providerId.slice(0, split) !== issuer.replace(/\/$/, '')) return undefined;
  const subject = providerId.slice(split + 1);
  try {
    return decodeURIComponent(subject);
  } catch {
    // An imported account can have a percent sign that is not an escape.
    return subject;
  }
}

/** Returns the choices by a stable key: first the account with the user's address, then those that have signed in. */
export function linkChoices(user: User, users: User[], providers: Provider[]) {
  const choices = new Map<string, LinkChoice>();
  const at = (provider: Provider) => (providers.length > 1 ? ` at ${provider.name}` : '');
  for (const provider of providers)
    if (user.email && !user.awaitedIssuer && !subjectAt(provider, user))
      choices.set(`provider:${provider.name}`, {
        label: `The account that signs in with ${user.email}${at(provider)}`,
        request: { user: user.id, provider: provider.name },
      });
  for (const provider of providers)
    for (const other of users) {
      const subject = other.id !== user.id && subjectAt(provider, other);
      if (subject)
        choices.set(`user:${other.id}`, {
          label: `${userName(other)}, ${other.email || `subject ${subject}`}${at(provider)}`,
          request: { user: user.id, provider: provider.name, subject },
        });
    }
  return choices;
}
