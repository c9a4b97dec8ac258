// Users, synchronised groups and services of the tailnet, as the policy names them.

import { can, read } from '../live';
import type { ListUsersResponse } from '../openapi';
import { readServices } from '../services/list';
import type { Directory } from './names';

/** Returns the names that have arrived, as far as the session may read them. */
export function readDirectory(): Directory {
  const users = (can('users:read') && read<ListUsersResponse>('/v1/user').data?.users) || [];
  const services = can('services:read') && readServices().data;
  const groups = new Set(users.flatMap((user) => user.groups ?? []));
  return {
    users: users.map(({ name, email, displayName }) => ({
      label: name.includes('@') ? name : name ? `${name}@` : email,
      detail: displayName || 'user',
    })),
    groups: [...groups].map((name) => ({ label: `group:${name.replace(/^group:/, '')}`, detail: 'group' })),
    services: services ? services.vipServices.map(({ name }) => ({ label: name, detail: 'service' })) : [],
  };
}
