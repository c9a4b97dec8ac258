// Auth keys, with which machines join, and API keys.

import { ApiError } from '../api';
import { Fragment, h } from '../dom';
import { DialogButton, type Field, type Values, showSecret } from '../form';
import { can, change, read } from '../live';
import { hasPassed, inDays, words } from '../text';
import type { User } from '../types';
import { Badge, Loaded, Section, Table, Time } from '../ui';
import { readUsers } from './users';

interface AuthKey {
  id: string;
  key: string;
  user: User | null;
  aclTags: string[];
  reusable: boolean;
  ephemeral: boolean;
  preapproved?: boolean;
  used: boolean;
  expiration: string;
}

interface ApiKey {
  id: string;
  prefix: string;
  scopes?: string[];
  expiration: string | null;
  lastSeen: string | null;
}

const DAYS_MAX = 3650;

export const Keys = () => (
  <>
    {can('auth_keys:read') && <AuthKeys />}
    {can('api_access_tokens:read') && <ApiKeys />}
  </>
);

function AuthKeys() {
  const users = can('users:read') ? readUsers().data?.users : [];
  const columns = {
    Key: (it: AuthKey) => <code>{it.key}</code>,
    For: (it: AuthKey) => it.aclTags.join(', ') || it.user?.name,
    Kind: (it: AuthKey) =>
      [
        it.reusable ? 'Reusable' : it.used ? 'Used' : 'Single use',
        it.ephemeral && 'Ephemeral',
        it.preapproved && 'Preapproved',
      ].map((label) => label && <Badge>{label}</Badge>),
    Expiry: expiry,
    ...(can('auth_keys') && { Actions: (it: AuthKey) => revoke(it, it.key, '/v1/preauthkey/expire') }),
  };
  const show = ({ preAuthKeys }: { preAuthKeys: AuthKey[] }) => (
    <Table rows={preAuthKeys.toReversed()} columns={columns} id={(it) => it.id} empty="There is no auth key." />
  );
  const create = users && (
    <DialogButton kind="primary" dialog={() => createAuthKey(users)}>
      Create auth key
    </DialogButton>
  );
  return (
    <Section title="Auth keys" actions={can('auth_keys') && create}>
      <Loaded from={read<{ preAuthKeys: AuthKey[] }>('/v1/preauthkey')} show={show} />
    </Section>
  );
}

function ApiKeys() {
  const columns = {
    Key: (it: ApiKey) => <code>{it.prefix}</code>,
    Scopes: (it: ApiKey) => it.scopes?.join(', ') ?? 'all',
    'Last used': (it: ApiKey) => (it.lastSeen ? <Time at={it.lastSeen} /> : 'never'),
    Expiry: expiry,
    ...(can('api_access_tokens') && { Actions: (it: ApiKey) => revoke(it, it.prefix, '/v1/apikey/expire') }),
  };
  const show = ({ apiKeys }: { apiKeys: ApiKey[] }) => (
    <Table rows={apiKeys.toReversed()} columns={columns} id={(it) => it.id} empty="There is no API key." />
  );
  const create = (
    <DialogButton kind="primary" dialog={createApiKey}>
      Create API key
    </DialogButton>
  );
  return (
    <Section title="API keys" actions={can('api_access_tokens') && create}>
      <Loaded from={read<{ apiKeys: ApiKey[] }>('/v1/apikey')} show={show} />
    </Section>
  );
}

/** The server's clock can be ahead, and a key that was just revoked must not look valid. */
const hasExpired = ({ expiration }: AuthKey | ApiKey) => hasPassed(expiration, Date.now() + 5000);

const expiry = (key: AuthKey | ApiKey) =>
  hasExpired(key) ? <Badge tone="bad">Expired</Badge> : key.expiration ? <Time at={key.expiration} /> : 'never';

function revoke(key: AuthKey | ApiKey, name: string, route: string) {
  const dialog = () => ({
    title: `Revoke ${name}`,
    content: <p>The key stops working at once. Machines that have joined with it stay.</p>,
    isDestructive: true,
    action: () => change(`POST ${route}`, { id: key.id }),
  });
  return (
    !hasExpired(key) && (
      <DialogButton about={name} dialog={dialog}>
        Revoke
      </DialogButton>
    )
  );
}

const lifetime = (days: number): Field => ({
  name: 'expiration',
  label: 'Valid for days',
  type: 'number',
  value: `${days}`,
});

function expiration(days: string) {
  if (Number(days) >= 1 && Number(days) <= DAYS_MAX) return inDays(days);
  throw new ApiError(`enter a number of days from 1 to ${DAYS_MAX}`, 400, 'body.expiration');
}

function createAuthKey(users: User[]) {
  const owners = users.map((user): [string, string] => [user.id, user.name]);
  const fields: Field[] = [
    { name: 'user', label: 'User', options: [...owners, ['', 'None, only tags']] },
    { name: 'aclTags', label: 'Tags', isOptional: true, hint: 'Machines with tags belong to no user.' },
    lifetime(1),
    { name: 'reusable', label: 'Reusable', type: 'checkbox' },
    { name: 'ephemeral', label: 'Ephemeral: remove machines that go offline', type: 'checkbox' },
    { name: 'preapproved', label: 'Preapproved: skip device approval', type: 'checkbox' },
  ];
  async function action(values: Values) {
    const { preAuthKey } = await change<{ preAuthKey: AuthKey }>('POST /v1/preauthkey', {
      user: values.user || undefined,
      aclTags: words(values.aclTags),
      expiration: expiration(values.expiration),
      reusable: 'reusable' in values,
      ephemeral: 'ephemeral' in values,
      preapproved: 'preapproved' in values,
    });
    const server = document.documentElement.dataset.serverUrl;
    showSecret('New auth key', preAuthKey.key, `tailscale up --login-server ${server} --auth-key ${preAuthKey.key}`);
  }
  return { title: 'Create an auth key', fields, action };
}

function createApiKey() {
  const hint = 'Such as all:read, or devices:core, auth_keys, policy_file, dns, users, cluster.';
  async function action(values: Values) {
    const body = { scopes: words(values.scopes), expiration: expiration(values.expiration) };
    showSecret('New API key', (await change<{ apiKey: string }>('POST /v1/apikey/scoped', body)).apiKey);
  }
  return {
    title: 'Create an API key',
    fields: [{ name: 'scopes', label: 'Scopes', value: 'all:read', hint }, lifetime(90)],
    action,
  };
}
