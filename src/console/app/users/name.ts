// Name by which the console shows a user. Pure.

import type { User } from '../types';

/** For an account without a name and an email address, the API has the account's URL in place of the name. */
export const userName = ({ id, name, displayName, providerId }: User) =>
  name === providerId ? `${displayName || 'Unnamed account'} (user ${id})` : name;
