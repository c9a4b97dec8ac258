// Users with their activity and groups, and what the pages need from the policy.

import { type Resource, can, isLimited, live, read } from '../live';
import type { Group, ListGroupsResponse, ListPolicyNamesResponse } from '../openapi';
import type { ListUsersResponse as Activities, User as Activity } from '../openapi_v2';
import type { User } from '../types';

export interface Person extends User {
  /** Absent until API v2 has answered. */
  activity?: Activity;
  /** Groups of the policy and of identity providers. */
  allGroups: string[];
}

const NO_USERS = { users: [] };
const NO_GROUPS: Group[] = [];
const NO_NAMES: ListPolicyNamesResponse = {
  tags: [],
  groups: [],
  funnel: [],
  funnelIngresses: [],
  services: {},
  definesAllTags: false,
};

/** Returns a function that computes its result again only when an argument changes. */
function remembered<A extends unknown[], R>(compute: (...values: A) => R) {
  let last: { values: A; result: R } | undefined;
  return (...values: A) => {
    if (!last || values.some((current, index) => current !== last!.values[index]))
      last = { values, result: compute(...values) };
    return last.result;
  };
}

const joined = remembered((users: User[], activities: Activity[] | undefined, groups: Group[]) => {
  const byId = new Map(activities?.map((activity) => [activity.id, activity]));
  const names = new Map(users.map((user) => [user.id, [] as string[]]));
  for (const group of groups) for (const id of memberIds(group)) names.get(id)?.push(group.name);
  return users.map((user): Person => ({ ...user, activity: byId.get(user.id), allGroups: names.get(user.id)! }));
});

export const readUsers = (): Resource<{ users: User[] }> => (can('users:read') ? read('/v1/user') : { data: NO_USERS });

/** Returns no names if the session may not read the policy. */
export const readPolicyNames = (): Resource<ListPolicyNamesResponse> =>
  can('policy_file:read') ? read('/v1/policy/names') : { data: NO_NAMES };

/** Returns true if any tag can be used without a definition, as in an old policy in YAML. */
export const definesAllTags = () => !!readPolicyNames().data?.definesAllTags;

/** Returns the tags that the policy defines, or those to which the session's key is limited. */
export function readTags(): Resource<string[]> {
  if (isLimited()) return { data: limitedTo('tag:') };
  const { data, error } = readPolicyNames();
  return { data: data && [...data.tags].sort(), error };
}

/** Returns the ids and names of the users that a session knows without the right to list them. */
export function ownUsers(): [string, string][] {
  if (isLimited()) return limitedTo('user:').map((limit) => [limit.replace('user:', ''), limit]);
  const user = live.session?.user;
  return user ? [[user.id, user.name]] : [];
}

/** Returns false if the session's key is limited to users, and so can assign no tag. */
export const canTag = () => !isLimited() || limitedTo('tag:').length > 0;

const limitedTo = (kind: string) => live.session?.limitedTo?.filter((limit) => limit.startsWith(kind)) ?? [];

/** Returns each member once. A name of the policy that matches no single user has no ID. */
export const memberIds = ({ members }: Group) => new Set(members.flatMap(({ id }) => id ?? []));

export function readGroups(): Resource<Group[]> {
  if (!can('users:read')) return { data: NO_GROUPS };
  const { data, error } = read<ListGroupsResponse>('/v1/group');
  return { data: data?.groups, error };
}

export function readPeople(): Resource<Person[]> {
  const [{ data, error }, groups] = [readUsers(), readGroups()];
  const activities = read<Activities>('/v2/tailnet/-/users');
  return {
    data: data && joined(data.users, activities.data?.users, groups.data ?? NO_GROUPS),
    error: error ?? groups.error,
  };
}

/** Returns the user with an ID, or null if there is none. */
export function readUser(id: string): Resource<User | null> {
  // The API takes the ID 0 for all users.
  if (!can('users:read') || !/^[1-9]\d{0,18}$/.test(id)) return { data: null };
  const { data, error } = read<{ users: User[] }>(`/v1/user?id=${id}`);
  return { data: data && (data.users[0] ?? null), error };
}

/** Like `readPeople`, for one user. */
export function readPerson(id: string): Resource<Person | null> {
  const { data: user, error } = readUser(id);
  if (!user) return { data: user, error };
  const groups = read<ListGroupsResponse>(`/v1/group?user=${id}`);
  const allGroups = (groups.data?.groups ?? NO_GROUPS)
    .filter((group) => memberIds(group).has(id))
    .map((group) => group.name);
  const activity = read<Activity>(`/v2/users/${id}`).data;
  return { data: { ...user, activity, allGroups }, error: error ?? groups.error };
}

export const userLink = ({ id }: { id: string }) => `#/users/${id}`;
export const groupLink = (name: string) => `#/groups/${encodeURIComponent(name)}`;
