// Name by which the console shows a user. Pure.

import type { User } from '../types';

/** For an account without a name and an email address, the API has the account's URL in place of the name. */
export const userName = ({ id, name, displayName, email, providerId }: User) =>
  name === providerId || !name ? `${displayName || email || 'Unnamed account'} (user ${id})` : name;

/** Returns the display name or the email address, unless `userName` already shows it. */
export const secondName = ({ name, displayName, email, providerId }: User) =>
  name === providerId
    ? undefined
    : [displayName, email].find((text) => text && text.toLowerCase() !== name.toLowerCase());
