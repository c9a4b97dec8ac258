// Users and tags that a form offers.

import { ApiError } from '../api';
import type { Field } from '../form';
import { type Resource, can, live, read } from '../live';
import type { ListPolicyVersionsResponse, ListUsersResponse } from '../openapi';
import { definesAllTags, readTags } from '../users/list';
import { userName } from '../users/name';
import { canGiveTag, canGiveTo } from './owners';

/** Returns the names of the `current` owner and of the users who can get a node, by their ids and in order. */
export function readUserOptions(current?: string): Resource<[string, string][]> {
  const { data, error } = read<ListUsersResponse>('/v1/user');
  const options = data?.users
    .filter((user) => user.id === current || canGiveTo(live.session!, user))
    .map((user): [string, string] => [user.id, userName(user)]);
  return { error, data: options?.sort((a, b) => (a[1] < b[1] ? -1 : 1)) };
}

/** Returns true if a policy was ever saved. */
export function readHasPolicy(): Resource<boolean> {
  const { data, error } = read<ListPolicyVersionsResponse>('/v1/policy/history');
  return { error, data: data && data.versions.length > 0 };
}

/** Returns a checkbox for each tag, or a text field if the console cannot list the tags. */
export function readTagFields(current: string[]): Resource<Field[]> {
  if (!can('policy_file:read') || definesAllTags())
    return {
      data: [{ name: 'tags', label: 'Tags', value: current.join(', '), hint: 'For example, tag:web, tag:db.' }],
    };
  const { data, error } = readTags();
  if (!data) return { error };
  const tags = [...new Set([...data.filter((tag) => canGiveTag(live.session!, tag)), ...current])];
  if (tags.length === 0) return { error: new ApiError('The policy defines no tags. Add them to `tagOwners` first.') };
  return { data: tags.map((tag) => ({ name: tag, label: tag, type: 'checkbox', value: current.includes(tag) })) };
}
