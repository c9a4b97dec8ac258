// Dialogs that create keys.

import { ApiError, call } from '../api';
import { type Field, type Values, showSecret } from '../form';
import { can, change, live } from '../live';
import { blame, scopesField, tagsField, userField } from '../pickers';
import { setParameters } from '../route';
import { server } from '../settings';
import { words } from '../text';
import type { User } from '../types';
import { type AuthKey, CREDENTIALS, type Credential, mayBeLimited } from './list';

const DAYS_MAX = 3650;
const DAY_MS = 86_400_000;

const lifetime = (days: number): Field => ({ name: 'days', label: 'Valid for days', type: 'number', value: `${days}` });
const invalid = (field: string, message: string) => new ApiError(message, 400, `body.${field}`);

function lifetimeMs({ days }: Values) {
  if (Number(days) >= 1 && Number(days) <= DAYS_MAX) return Number(days) * DAY_MS;
  throw invalid('days', `enter a number of days from 1 to ${DAYS_MAX}`);
}

const OPTIONS: Field[] = [
  { name: 'reusable', label: 'Reusable', type: 'checkbox', hint: 'The key registers any number of machines.' },
  { name: 'ephemeral', label: 'Ephemeral', type: 'checkbox', hint: 'Machines are removed after they go offline.' },
  { name: 'preapproved', label: 'Preapproved', type: 'checkbox', hint: 'Machines do not wait for device approval.' },
];

export function createAuthKey(users: User[] | undefined, tags: string[]) {
  const isFirst = users?.length === 0 && can('users');
  const hint = isFirst ? 'There is no user yet. Enter a name to create the first one.' : 'Owner of the machines.';
  const description = 'Only a key with tags, or a key for yourself, can have a description.';
  const fields = [
    can('users:read') && { ...userField(users ?? [], hint), isOptional: true },
    tagsField(tags, 'For servers, in place of a user. Machines with tags belong to no user.'),
    !mayBeLimited() && { name: 'description', label: 'Description', hint: description, isOptional: true },
    lifetime(1),
    ...OPTIONS,
  ].filter((field) => !!field);
  async function action(values: Values) {
    const create = values.description?.trim() ? createDescribed(values) : createPlain(values, isFirst);
    const key = await create.catch(blame(({ location }) => /tags$/i.test(location) && 'tags'));
    setParameters({ tab: '', q: '' });
    showSecret('New auth key', key, `tailscale up --login-server ${server.url} --auth-key ${key}`);
  }
  return { title: 'Create an auth key', fields, action };
}

/** Returns the id of the user with a name. */
async function findUser(name: string, mayCreate: boolean) {
  const { users } = await call<{ users: User[] }>('GET /v1/user');
  const found = users.find((it) => it.name === name) ?? users.find((it) => it.email === name);
  if (found) return found.id;
  if (!mayCreate) throw invalid('user', `there is no user "${name}"; choose one from the list`);
  return (await change<{ user: User }>('POST /v1/user', { name }).catch(blame(() => 'user'))).user.id;
}

async function createPlain(values: Values, mayCreateUser: boolean) {
  const [name, aclTags] = [values.user?.trim(), words(values.tags)];
  if (!name && aclTags.length === 0 && 'user' in values) throw invalid('user', 'enter a user, or choose tags');
  const { preAuthKey } = await change<{ preAuthKey: AuthKey }>('POST /v1/preauthkey', {
    lifetimeMs: lifetimeMs(values),
    user: name ? await findUser(name, mayCreateUser) : undefined,
    aclTags,
    reusable: 'reusable' in values,
    ephemeral: 'ephemeral' in values,
    preapproved: 'preapproved' in values,
  });
  return preAuthKey.key;
}

/** Only API v2 stores a description, and it has no field for the owner. */
async function createDescribed(values: Values) {
  const tags = words(values.tags);
  if (tags.length === 0 && values.user?.trim() !== live.session?.user?.name)
    throw invalid('description', 'a key for another user cannot have a description; remove it, or choose tags');
  const create = {
    tags,
    reusable: 'reusable' in values,
    ephemeral: 'ephemeral' in values,
    preauthorized: 'preapproved' in values,
  };
  const { key } = await change<Credential>(`POST ${CREDENTIALS}`, {
    description: values.description.trim(),
    expirySeconds: lifetimeMs(values) / 1000,
    capabilities: { devices: { create } },
  });
  return key!;
}

export const createApiKey = () => ({
  title: 'Create an API key',
  fields: [scopesField(can('all:read') ? ['all:read'] : []), lifetime(90)],
  async action(values: Values) {
    const body = { scopes: words(values.scopes), lifetimeMs: lifetimeMs(values) };
    const { apiKey } = await change<{ apiKey: string }>('POST /v1/apikey/scoped', body);
    setParameters({ tab: 'api', q: '' });
    showSecret('New API key', apiKey);
  },
});
