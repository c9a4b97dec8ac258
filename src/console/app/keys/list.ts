// Auth keys and API keys, with what other parts of the API tell about them.

import { now } from '../clock';
import { type Resource, can, live, read } from '../live';
import { readMachines } from '../machines/list';
import { hasPassed } from '../text';
import type { AuditPage, AuditRecord, Machine, User } from '../types';
import { byPrefix, prefixOf } from './origin';

interface Key {
  id: string;
  createdAt: string;
  expiration: string | null;
  /** The fields from here on are added by the console. */
  isValid: boolean;
  /** Absent if the session cannot read the record, or if it is too old. */
  creation?: AuditRecord;
}

export interface AuthKey extends Key {
  key: string;
  user: User | null;
  aclTags: string[];
  reusable: boolean;
  ephemeral: boolean;
  preapproved?: boolean;
  used: boolean;
  description?: string;
  machines: Machine[];
}

export interface ApiKey extends Key {
  prefix: string;
  scopes?: string[];
  userId?: string;
  lastSeen: string | null;
  /** True if a sign-in has issued the key. */
  isSession: boolean;
  /** True if this page uses the key. */
  isCurrent: boolean;
}

/** Auth key, OAuth client or federated identity in API v2. */
export interface Credential {
  id: string;
  keyType: 'auth' | 'client' | 'federated';
  created: string;
  description?: string;
  userId?: string;
  scopes?: string[];
  tags?: string[];
  issuer?: string;
  audience?: string;
  subject?: string;
  customClaimRules?: Record<string, string>;
  /** Secret, only in the response that creates it. */
  key?: string;
}

export const CREDENTIALS = '/v2/tailnet/-/keys';
/** The server's clock can be ahead, and a key that was just revoked must not look valid. */
const CLOCK_AHEAD_MS = 5000;

export const readCredentials = () => read<{ keys: Credential[] }>(CREDENTIALS);

/** Returns true if the session's key may be limited to users or tags. Most routes refuse such a key. */
export const mayBeLimited = () => !!live.session?.permissions.every((it) => /^(devices:core|auth_keys)/.test(it));

export const hasExpired = ({ expiration }: Key) => hasPassed(expiration, now() + CLOCK_AHEAD_MS);

function readCreations(action: string) {
  const page = can('logs:configuration:read') && read<AuditPage>(`/v1/audit?action=${action}&result=done&limit=500`);
  return byPrefix((page && page.data?.records) || []);
}

export function readAuthKeys(): Resource<AuthKey[]> {
  if (!can('auth_keys:read')) return { data: [] };
  const { data, error } = read<{ preAuthKeys: AuthKey[] }>('/v1/preauthkey');
  const details = mayBeLimited() ? [] : readCredentials().data?.keys.filter((it) => it.keyType === 'auth');
  const descriptions = new Map(details?.map((it) => [it.id, it.description]));
  const creations = readCreations('key.create');
  const machines = new Map(data?.preAuthKeys.map((it) => [it.id, [] as Machine[]]));
  for (const machine of readMachines().data ?? []) machines.get(machine.preAuthKey?.id ?? '')?.push(machine);
  function complete(stored: AuthKey): AuthKey {
    // This list has the year 1 for an auth key without an expiry.
    const key = { ...stored, expiration: stored.expiration?.startsWith('0001') ? null : stored.expiration };
    return {
      ...key,
      isValid: !hasExpired(key) && (key.reusable || !key.used),
      description: descriptions.get(key.id),
      creation: creations.get(prefixOf(key.key)),
      machines: machines.get(key.id)!,
    };
  }
  return { data: data?.preAuthKeys.map(complete).reverse(), error };
}

export function readApiKeys(): Resource<ApiKey[]> {
  if (!can('api_access_tokens:read')) return { data: [] };
  const { data, error } = read<{ apiKeys: ApiKey[] }>('/v1/apikey');
  const [creations, sessions] = [readCreations('key.create'), readCreations('session.create')];
  function complete(key: ApiKey): ApiKey {
    const prefix = prefixOf(key.prefix);
    return {
      ...key,
      isValid: !hasExpired(key),
      creation: sessions.get(prefix) ?? creations.get(prefix),
      isSession: sessions.has(prefix),
      isCurrent: !!live.session?.actor.startsWith(`API key ${prefix}`),
    };
  }
  return { data: data?.apiKeys.map(complete).reverse(), error };
}
