// Auth keys and API keys, with what other parts of the API tell about them.

import { now } from '../clock';
import { type Resource, can, live, read } from '../live';
import type * as Api from '../openapi';
import type { ListKeysResponse } from '../openapi_v2';
import { hasPassed } from '../text';
import { prefixOf } from './origin';

export interface AuthKey extends Api.PreAuthKey {
  isValid: boolean;
}

export interface ApiKey extends Api.ApiKey {
  isValid: boolean;
  /** True if this page uses the key. */
  isCurrent: boolean;
}

export type { Key as Credential } from '../openapi_v2';

export const CREDENTIALS = '/v2/tailnet/-/keys';
/** The server's clock can be ahead, and a key that was just revoked must not look valid. */
const CLOCK_AHEAD_MS = 5000;

export const readCredentials = () => read<ListKeysResponse>(`${CREDENTIALS}?details=true`);

export const hasExpired = ({ expiration = null }: AuthKey | ApiKey) => hasPassed(expiration, now() + CLOCK_AHEAD_MS);

const ownedBy = (userId?: string) => (userId ? `&user=${userId}` : '');

export function readAuthKeys(userId?: string): Resource<AuthKey[]> {
  if (!can('auth_keys:read')) return { data: [] };
  const { data, error } = read<{ preAuthKeys: AuthKey[] }>(`/v1/preauthkey?details=true&nodes=true${ownedBy(userId)}`);
  function complete(stored: AuthKey): AuthKey {
    // This list has the year 1 for an auth key without an expiry.
    const key = { ...stored, expiration: stored.expiration?.startsWith('0001') ? null : stored.expiration };
    return {
      ...key,
      isValid: !hasExpired(key) && (key.reusable || !key.used),
    };
  }
  return { data: data?.preAuthKeys.map(complete).reverse(), error };
}

export function readApiKeys(userId?: string): Resource<ApiKey[]> {
  if (!can('api_access_tokens:read')) return { data: [] };
  const { data, error } = read<{ apiKeys: ApiKey[] }>(`/v1/apikey?details=true${ownedBy(userId)}`);
  function complete(key: ApiKey): ApiKey {
    const prefix = prefixOf(key.prefix);
    return {
      ...key,
      isValid: !hasExpired(key),
      isCurrent: !!live.session?.actor.startsWith(`API key ${prefix}`),
    };
  }
  return { data: data?.apiKeys.map(complete).reverse(), error };
}
