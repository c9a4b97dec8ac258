// Auth keys, with which machines join, API keys, and the keys of sign-ins.

import { KeyRound, Plus } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { DialogButton } from '../form';
import { Clients } from '../keys/clients';
import { createApiKey, createAuthKey } from '../keys/create';
import '../keys/keys.css';
import { type ApiKey, type AuthKey, readApiKeys, readAuthKeys } from '../keys/list';
import { ApiKeyTable, AuthKeyTable } from '../keys/tables';
import { can } from '../live';
import { readFound } from '../machines/list';
import { link, parameter, setParameters } from '../route';
import { useSettled } from '../settled';
import { Empty, Loaded, Page, Search, Tabs } from '../ui';
import { readTags, readUsers } from '../users/list';

const NAMED_NODES_MAX = 100;

const TABS = [
  {
    id: '',
    title: 'Pre-auth keys',
    scope: 'auth_keys:read',
    none: 'No pre-auth keys',
    purpose: 'A pre-auth key registers a node without a browser login.',
  },
  {
    id: 'api',
    title: 'API keys',
    scope: 'api_access_tokens:read',
    none: 'No API keys',
    purpose: 'An API key lets a script or a tool manage the tailnet.',
  },
  {
    id: 'sessions',
    title: 'Sessions',
    scope: 'api_access_tokens:read',
    none: 'No sessions',
    purpose: 'A session begins when a user signs in to the console or the command line.',
  },
  {
    id: 'automation',
    title: 'Automation',
    scope: 'oauth_keys:read federated_keys:read',
    none: '',
    purpose: 'Credentials for CI jobs and tools. They belong to the tailnet rather than to a person.',
  },
];

type Tab = (typeof TABS)[number];

export function Keys() {
  const tabs = TABS.filter(({ scope }) => scope.split(' ').some(can));
  const tab = tabs.find(({ id }) => id === parameter('tab')) ?? tabs[0];
  const [users, tags] = [readUsers().data?.users, readTags().data ?? []];
  const actions = [
    can('api_access_tokens') && <DialogButton dialog={createApiKey}>Create API key</DialogButton>,
    can('auth_keys') && users && (
      <DialogButton kind="primary" icon={Plus} dialog={() => createAuthKey(users, tags)}>
        Create pre-auth key
      </DialogButton>
    ),
  ];
  const links = Object.fromEntries(tabs.map(({ id, title }) => [title, link('keys', { tab: id })]));
  const names = new Map(users?.map((user) => [user.id, user.name]));
  // A key is also found by the names of its nodes.
  const name = useSettled(parameter('q'));
  const named = (/^[\w-]+$/.test(name) && readFound({ q: name, limit: NAMED_NODES_MAX }).data) || [];
  const authText = (key: AuthKey) => [
    key.key,
    key.description,
    key.user?.name,
    key.aclTags,
    named.filter((node) => node.preAuthKey?.id === key.id).map((node) => node.givenName),
  ];
  const apiText = (key: ApiKey) => [key.prefix, key.description, key.scopes, names.get(key.userId ?? '')];
  const showApiKeys = (all: ApiKey[]) => (
    <Filtered
      tab={tab}
      keys={all.filter((key) => !!key.isSession === (tab.id === 'sessions'))}
      textOf={apiText}
      Table={ApiKeyTable}
    />
  );
  return (
    <Page title="Keys" summary={tab.purpose} actions={actions}>
      <Tabs links={links} current={tab.title} />
      {tab.id === 'automation' ? (
        [
          can('oauth_keys:read') && <Clients kind="client" />,
          can('federated_keys:read') && <Clients kind="federated" />,
        ]
      ) : tab.id ? (
        <Loaded from={readApiKeys()} show={showApiKeys} />
      ) : (
        <Loaded
          from={readAuthKeys()}
          show={(all) => <Filtered tab={tab} keys={all} textOf={authText} Table={AuthKeyTable} />}
        />
      )}
    </Page>
  );
}

interface FilteredProps<T> {
  tab: Tab;
  keys: T[];
  /** Values in which the search looks. */
  textOf: (key: T) => unknown[];
  Table: (props: { keys: T[]; empty: ComponentChildren }) => ComponentChildren;
}

function Filtered<T extends AuthKey | ApiKey>({ tab, keys, textOf, Table }: FilteredProps<T>) {
  if (keys.length === 0) return <Empty icon={KeyRound} title={tab.none} />;
  const [query, showsAll] = [parameter('q'), !!parameter('all')];
  const found = keys.filter((key) => textOf(key).join(' ').toLowerCase().includes(query.toLowerCase()));
  const valid = found.filter((key) => key.isValid);
  return (
    <>
      <div class="toolbar">
        <Search label="Search" hint="Search keys" value={query} onChange={(q) => setParameters({ q })} />
        <label class="option">
          <input type="checkbox" checked={showsAll} onChange={() => setParameters({ all: showsAll ? '' : 'true' })} />
          Show expired and used keys ({found.length - valid.length})
        </label>
      </div>
      <Table keys={showsAll ? found : valid} empty={showsAll ? 'No keys found.' : 'No valid keys found.'} />
    </>
  );
}
