// Dialogs that create keys.

import { ApiError, call } from '../api';
import { type Field, type Values, showSecret } from '../form';
import { can, change, isLimited } from '../live';
import type { CreateApiKeyResponse, CreatePreAuthKeyResponse, CreateUserResponse, ListUsersResponse } from '../openapi';
import { blame, scopesField, tagsField, userField } from '../pickers';
import { setParameters } from '../route';
import { server } from '../settings';
import { words } from '../text';
import type { User } from '../types';
import { canTag, ownUsers } from '../users/list';

const DAYS_MAX = 365;
const DAY_MS = 86_400_000;

const lifetime = (days: number): Field => ({
  name: 'days',
  label: 'Days until expiry',
  type: 'number',
  value: `${days}`,
  min: 1,
  max: DAYS_MAX,
});
const invalid = (field: string, message: string) => new ApiError(message, 400, `body.${field}`);

const lifetimeMs = ({ days }: Values) => Number(days) * DAY_MS;

const DESCRIPTION: Field = {
  name: 'description',
  label: 'Description',
  hint: 'What the key is for.',
  isOptional: true,
};

const NO_USER: [string, string] = ['', 'None: the key has tags'];

export const PREAPPROVED: Field = {
  name: 'preapproved',
  label: 'Preapproved',
  type: 'checkbox',
  hint: 'Nodes do not wait for device approval.',
};

const OPTIONS: Field[] = [
  { name: 'reusable', label: 'Reusable', type: 'checkbox', hint: 'The key can register any number of nodes.' },
  { name: 'ephemeral', label: 'Ephemeral', type: 'checkbox', hint: 'Nodes are removed after they go offline.' },
];

export function createAuthKey(users: User[] | undefined, tags: string[]) {
  const isFirst = users?.length === 0 && can('users');
  const hint = isFirst ? 'There are no users yet. Enter a name to create the first one.' : 'Owner of the nodes.';
  const fields = [
    can('users:read') && { ...userField(users ?? [], hint), isOptional: true },
    !can('users:read') &&
      ownUsers().length > 0 && {
        name: 'owner',
        label: 'User',
        options: canTag() ? [...ownUsers(), NO_USER] : ownUsers(),
        isOptional: true,
      },
    canTag() && tagsField(tags, 'Use tags for servers. Tagged nodes do not belong to a user.'),
    DESCRIPTION,
    lifetime(1),
    ...OPTIONS,
    // A limited key may preapprove only machines with tags.
    isLimited() ? canTag() && { ...PREAPPROVED, label: 'Preapproved, if the key has tags' } : PREAPPROVED,
  ].filter((field) => !!field);
  async function action(values: Values) {
    const key = await requestAuthKey(values, isFirst).catch(blame(({ location }) => /tags$/i.test(location) && 'tags'));
    setParameters({ tab: '', q: '' });
    showSecret('New pre-auth key', key, `tailscale up --login-server ${server.url} --auth-key ${key}`);
  }
  return { title: 'Create a pre-auth key', fields, action };
}

/** Returns the id of the user with a name. */
async function findUser(name: string, mayCreate: boolean) {
  const { users } = await call<ListUsersResponse>('GET /v1/user');
  const found = users.find((user) => user.name === name) ?? users.find((user) => user.email === name);
  if (found) return found.id;
  if (!mayCreate) throw invalid('user', `there is no user "${name}"; choose one from the list`);
  return (await change<CreateUserResponse>('POST /v1/user', { name }).catch(blame(() => 'user'))).user.id;
}

async function requestAuthKey(values: Values, mayCreateUser: boolean) {
  const [name, aclTags] = [values.user, words(values.tags ?? '')];
  if (!name && aclTags.length === 0 && 'user' in values) throw invalid('user', 'enter a user, or choose tags');
  const { preAuthKey } = await change<CreatePreAuthKeyResponse>('POST /v1/preauthkey', {
    lifetimeMs: lifetimeMs(values),
    user: name ? await findUser(name, mayCreateUser) : values.owner,
    aclTags,
    description: values.description,
    reusable: 'reusable' in values,
    ephemeral: 'ephemeral' in values,
    preapproved: 'preapproved' in values && (!isLimited() || aclTags.length > 0),
  });
  return preAuthKey.key;
}

export const createApiKey = () => ({
  title: 'Create an API key',
  fields: [DESCRIPTION, scopesField(can('all:read') ? ['all:read'] : []), lifetime(90)],
  async action(values: Values) {
    const body = {
      description: values.description,
      scopes: words(values.scopes),
      lifetimeMs: lifetimeMs(values),
    };
    const { apiKey } = await change<CreateApiKeyResponse>('POST /v1/apikey/scoped', body);
    setParameters({ tab: 'api', q: '' });
    showSecret('New API key', apiKey);
  },
});
