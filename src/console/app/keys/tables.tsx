// Tables of auth keys and API keys.

import { Ban, MonitorSmartphone } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { dialogItem } from '../form';
import { can } from '../live';
import { Menu } from '../menu';
import { link } from '../route';
import { Table } from '../table';
import { count } from '../text';
import type { User } from '../types';
import { Badge, Chip, Time } from '../ui';
import { readUsers, userLink } from '../users/list';
import { revokeAsStolen, revokeCredential } from './lineage';
import { type ApiKey, type AuthKey, hasExpired } from './list';
import { prefixOf, shortCaller } from './origin';

type Key = AuthKey | ApiKey;

export const chips = (texts: string[] = []) => texts.map((text) => <Chip key={text} text={text} />);

const DATES = {
  Created: {
    key: (key: Key) => Date.parse(key.createdAt),
    cell: ({ createdAt, creator }: Key) => (
      <>
        <Time at={createdAt} />
        {creator && <small>by {shortCaller(creator)}</small>}
      </>
    ),
  },
  Expiry: {
    key: (key: Key) => (key.expiration ? Date.parse(key.expiration) : Number.MAX_SAFE_INTEGER),
    cell: (key: Key) =>
      hasExpired(key) ? (
        <Badge>{'revoked' in key ? 'Revoked' : 'Expired'}</Badge>
      ) : 'stopped' in key ? (
        <>
          <Badge>Stopped</Badge>
          <small>{key.stopped}</small>
        </>
      ) : key.expiration ? (
        <Time at={key.expiration} />
      ) : (
        'never'
      ),
  },
};

function revoke(key: Key, name: string, route: string, effect: string) {
  const dialog = () => ({
    title: `Revoke ${name}`,
    content: <p>The key stops working immediately. {effect}</p>,
    action: () => revokeCredential(`POST ${route}`, { id: key.id }),
  });
  return !hasExpired(key) && dialogItem('Revoke', dialog, { icon: Ban, isDestructive: true });
}

const nameOf = (key: AuthKey) => key.description || prefixOf(key.key);

const AUTH_COLUMNS = {
  Key: {
    key: nameOf,
    cell: (key: AuthKey) => [
      key.description && <div>{key.description}</div>,
      <code class={key.description && 'quiet'}>{key.key}</code>,
    ],
  },
  Owner: {
    key: (key: AuthKey) => key.aclTags.join() || (key.user?.name ?? ''),
    cell: ({ aclTags, user }: AuthKey) =>
      aclTags.length > 0 ? chips(aclTags) : user && <a href={userLink(user)}>{user.name}</a>,
  },
  Kind: (key: AuthKey) =>
    [
      key.reusable ? 'Reusable' : key.used ? 'Used' : 'Single use',
      key.ephemeral && 'Ephemeral',
      key.preapproved && 'Preapproved',
    ].map((label) => label && <Badge>{label}</Badge>),
};

const machineCount = (key: AuthKey) => key.nodes?.count ?? 0;

const MACHINES = {
  key: machineCount,
  cell: ({ nodes }: AuthKey) =>
    nodes ? (
      [
        <a href={`#/nodes/${nodes.firstId}`}>{nodes.firstName}</a>,
        nodes.count > 1 && <span class="quiet"> and {nodes.count - 1} more</span>,
      ]
    ) : (
      <span class="quiet">None</span>
    ),
};

export function AuthKeyTable({ keys, empty }: { keys: AuthKey[]; empty: ComponentChildren }) {
  const items = (key: AuthKey) => [
    machineCount(key) > 1 && {
      label: `Show ${count(machineCount(key), 'node')}`,
      icon: MonitorSmartphone,
      onSelect: () => (location.hash = link('nodes', { q: `keyid:${key.id}` })),
    },
    can('auth_keys') && revoke(key, nameOf(key), '/v1/preauthkey/expire', 'Nodes that joined with it stay connected.'),
    revokeAsStolen(`auth-key:${key.id}`, nameOf(key)),
  ];
  return (
    <Table
      rows={keys}
      columns={{ ...AUTH_COLUMNS, ...(can('devices:core:read') && { Nodes: MACHINES }), ...DATES }}
      id={(credential) => credential.id}
      actions={(key) => <Menu label={`Actions for ${nameOf(key)}`} items={items(key)} />}
      empty={empty}
    />
  );
}

/** The server refuses to revoke a key that has more rights than the session. */
const canRevoke = ({ scopes = ['all'] }: ApiKey) =>
  can('all') || (can('api_access_tokens') && scopes.every((scope) => /^(user|tag):/.test(scope) || can(scope)));

interface ApiKeyTableProps {
  keys: ApiKey[];
  /** Users to whom the keys belong; all users if absent. */
  owners?: User[];
  empty: ComponentChildren;
}

export function ApiKeyTable({ keys, owners, empty }: ApiKeyTableProps) {
  const users = new Map((owners ?? readUsers().data?.users)?.map((user) => [user.id, user]));
  const owner = ({ userId }: ApiKey) => (userId ? (users.get(userId)?.name ?? `user ${userId}`) : '');
  const rows = keys.map((key) =>
    users.get(key.userId ?? '')?.suspendedBy ? { ...key, stopped: 'Its owner is suspended.' } : key,
  );
  const columns = {
    Key: (key: ApiKey) => (
      <>
        {key.description && <div>{key.isSession ? `Sign-in from ${key.description}` : key.description}</div>}
        <code class={key.description && 'quiet'}>{key.prefix}</code>{' '}
        {key.isCurrent && <Badge tone="good">This session</Badge>}
      </>
    ),
    Owner: {
      key: owner,
      cell: (key: ApiKey) =>
        key.userId ? <a href={userLink({ id: key.userId })}>{owner(key)}</a> : <span class="quiet">No user</span>,
    },
    Scopes: (key: ApiKey) => (key.scopes || !key.userId ? chips(key.scopes ?? ['all']) : "Same as the owner's role"),
    'Last used': {
      key: (key: ApiKey) => (key.lastSeen ? Date.parse(key.lastSeen) : 0),
      cell: (key: ApiKey) => (key.lastSeen ? <Time at={key.lastSeen} /> : <span class="quiet">Not recorded</span>),
    },
    ...DATES,
  };
  function actions(key: ApiKey) {
    const [name, effect] = [
      prefixOf(key.prefix),
      key.isCurrent ? 'You are signed in with this key, so you will be signed out.' : '',
    ];
    const item =
      (key.isCurrent ? can('api_access_tokens') : canRevoke(key)) && revoke(key, name, '/v1/apikey/expire', effect);
    return (
      <Menu label={`Actions for ${name}`} items={[item, canRevoke(key) && revokeAsStolen(`api-key:${key.id}`, name)]} />
    );
  }
  return <Table rows={rows} columns={columns} id={(key) => key.id} actions={actions} empty={empty} />;
}
