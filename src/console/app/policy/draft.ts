// The policy in force and the draft. A draft remembers the version from which it started, and outlasts a reload.

import { type Resource, read } from '../live';
import type { GetPolicyResponse, ListPolicyVersionsResponse } from '../openapi';
import { redraw } from '../redraw';
import { withLineFeeds } from './hujson';

const DRAFTS = 'hydrascale.draft';
/** The consoles of all tailnets share the storage of a tab. */
const DRAFT = DRAFTS + location.pathname;

/** Text of a version, with its ETag. */
export interface Stored {
  text: string;
  etag: string;
}

export const NO_POLICY: Stored = {
  text: '{\n  // All nodes can reach each other.\n  "grants": [\n    {"src": ["*"], "dst": ["*"], "ip": ["*"]},\n  ],\n}\n',
  etag: 'ts-default',
};

export const TEMPLATE = `{
  // Groups of users. Write a user as "alice@" or as an email address.
  "groups": {
    "group:ops": [],
  },

  // Tags identify servers. The owners of a tag can assign it.
  "tagOwners": {
    "tag:server": ["autogroup:admin", "group:ops"],
  },

  // A connection is denied unless a grant allows it.
  "grants": [
    // Users reach their own nodes.
    {"src": ["autogroup:member"], "dst": ["autogroup:self"], "ip": ["*"]},
    // Users reach websites on servers.
    {"src": ["autogroup:member"], "dst": ["tag:server"], "ip": ["tcp:80", "tcp:443"]},
    // Administrators and operators reach all ports of servers.
    {"src": ["autogroup:admin", "group:ops"], "dst": ["tag:server"], "ip": ["*"]},
  ],
}
`;

export let draft: { text: string; base: Stored } | null = JSON.parse(sessionStorage.getItem(DRAFT) ?? 'null');

export function setDraft(next: typeof draft) {
  draft = next;
  if (next) sessionStorage.setItem(DRAFT, JSON.stringify(next));
  else sessionStorage.removeItem(DRAFT);
  redraw();
}

/** Returns true if this tab has a draft for any tailnet. */
export const hasDraft = () => Object.keys(sessionStorage).some((key) => key.startsWith(DRAFTS));

// The storage ends with the tab.
addEventListener('beforeunload', (event) => hasDraft() && event.preventDefault());

/** Returns the policy in force, which is `NO_POLICY` before the first one is saved. */
export function readPolicy(): Resource<Stored> {
  const history = read<ListPolicyVersionsResponse>('/v1/policy/history');
  if (!history.data?.versions.length) return { data: history.data && NO_POLICY, error: history.error };
  const { data, etag, error } = read<GetPolicyResponse>('/v1/policy');
  return { data: data && { text: withLineFeeds(data.policy), etag: etag! }, error };
}
