// Creation of a user, who can be prepared for a person's first sign-in.

import { asError } from '../api';
import { type DialogProps, type Field, type Values, showWarnings } from '../form';
import { change } from '../live';
import type { CreateUserResponse, ProviderStatus } from '../openapi';
import type { User } from '../types';
import { readProviders, reviewLink, sendLink } from './link';
import { readUsers } from './list';

const FIELDS: Field[] = [
  { name: 'name', label: 'Name', hint: 'The policy refers to the user by this name, or by the email address.' },
  { name: 'displayName', label: 'Display name', isOptional: true },
  { name: 'email', label: 'Email', isOptional: true },
];

function linkFields(providers: ProviderStatus[]): Field[] {
  const field = {
    name: 'provider',
    label: 'Link at the first sign-in',
    hint: 'If you enter an email address, the person who signs in with that address becomes this user.',
  };
  if (providers.length < 2) return providers.map(() => ({ ...field, type: 'checkbox', value: true }));
  const options = providers.map(({ name }): [string, string] => [name, `With ${name}`]);
  return [{ ...field, isOptional: true, options: [['', 'Do not link'], ...options] }];
}

export const createUser = (): DialogProps => ({
  title: 'Create a user',
  readFields() {
    const { data, error } = readProviders();
    return { data: data && [...FIELDS, ...linkFields(data)], error };
  },
  async action({ provider, ...body }: Values) {
    const others = readUsers().data?.users ?? [];
    // The value of the checkbox is not a name, and the server then takes its only provider.
    const named = readProviders().data?.find(({ name }) => name === provider)?.name;
    const { user, warnings } = await change<CreateUserResponse>('POST /v1/user', body);
    showWarnings(`${user.name} was created`, warnings);
    if (provider && user.email) await link(user, others, named);
  },
});

/** The user exists by now, so a failure must not return to the form. */
async function link(user: User, others: User[], provider?: string) {
  const body = { user: user.id, provider };
  const hasSignedIn = others.some(
    (other) => other.providerId && other.email.toLowerCase() === user.email.toLowerCase(),
  );
  try {
    // Such a link is not pending: it merges two users at once.
    await (hasSignedIn ? reviewLink(user, body) : sendLink(body));
  } catch (error) {
    const remedy = 'To try again, choose Link account in the menu of the user.';
    showWarnings(`${user.name} was created, but not linked`, [`Reason: ${asError(error).message}.`, remedy]);
  }
}
