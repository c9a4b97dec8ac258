// Audit records as sentences. Pure.

import type { AuditRecord } from '../types';
import ENDPOINT_ACTIONS from './endpoint_actions.json';

/** What an action does, as "past tense|infinitive rest"; `%` is the place of the target. */
const ACTIONS: Record<string, string> = {
  // Generated from the endpoints in src/api-types. The other actions have no endpoint.
  ...ENDPOINT_ACTIONS,
  'access.expire': 'ended|end the request of %',
  'admin.sign_in': 'signed|sign in to the %',
  'api.authenticate': 'used|use the API',
  'audit.trim': 'deleted|delete old audit records %',
  'cli_login.approve': 'approved|approve the login of the command line on %',
  'cli_login.reject': 'rejected|reject the login of the command line on %',
  'lock.begin': 'prepared|prepare %',
  'lock.disable': 'disabled|disable %',
  'lock.enable': 'enabled|enable %',
  'lock.sign': 'signed|sign machines for %',
  'lock.update': 'changed|change the trusted keys of %',
  'node.login': 'logged|log in with %',
  'node.logout': 'logged|log out %',
  'node.reuse_name': 'gave|give % the name of the node that it replaces',
  'node.set_hostname': 'changed|change the host name of %',
  'node.withdraw_routes': 'withdrew|withdraw the learned routes of %',
  'node.yield_name': 'took|take the name of % for its replacement',
  'replica.repair': 'started|start the repair of %',
  'scim.authenticate': 'used|use SCIM',
  'scim.request': 'sent|send a SCIM request',
  'service.advertise': 'advertised|advertise %',
  'ssh.check': 'confirmed|confirm the SSH login %',
  'ssh.record': 'recorded|record the SSH session of %',
  'sso.sign_in': 'signed|sign in %',
  'tailnet.enter': 'entered|enter %',
  'user.grace': 'started|start the grace period of %',
  'user.refresh': 'updated|update %',
  'workload.sign_in': 'exchanged|exchange an ID token %',
};

/** Object that a record names, and that can have a page. */
export interface Mention {
  kind: 'node' | 'user' | 'policy' | 'service';
  id: string;
  /** Name at the time of the record, if it has one. */
  name?: string;
}

export type Part = string | Mention;

const MENTION = /\b(node|user|policy) (\d+)(?: \(([^)]*)\))?|(?:\bname )?(svc:[a-z0-9-]+)/g;
/** Parts of a target that repeat the changes of the record. */
const REPEATED = /, (tags|routes) \[.*\]$/;

/** Splits a text at the objects that it names. */
export function partsOf(text: string, record?: AuditRecord): Part[] {
  const [parts, changes]: [Part[], AuditRecord['changes']] = [[], record?.changes ?? []];
  let end = 0;
  for (const match of text.matchAll(MENTION)) {
    const [whole, kind, id, name, service] = match;
    const named = changes.find((change) => change.object === `${kind} ${id}` && change.field === 'name');
    const mention = { kind: (kind ?? 'service') as Mention['kind'], id: id ?? service };
    parts.push(text.slice(end, match.index), { ...mention, name: named?.before || name || named?.after || undefined });
    end = match.index + whole.length;
  }
  return [...parts, text.slice(end)].filter(Boolean);
}

/** Returns the actor of a record. For the key of a user, that is the user. */
export const actorOf = ({ actor }: AuditRecord) => partsOf(actor.replace(/^API key \S+ of (?=user )/, ''));

/** Returns what the actor of a record did, such as "renamed", and a machine. */
export function sentenceOf(record: AuditRecord): Part[] {
  const phrase = ACTIONS[record.action] ?? `ran|run ${record.action} %`;
  const [, past, infinitive, rest] = /^(\w+)\|(\w+)(.*)$/.exec(phrase)!;
  const isRefused = record.result === 'refused';
  const [before, after = ''] = `${isRefused ? `tried to ${infinitive}` : past}${rest}`.split('%');
  const target = record.changes.length > 0 ? record.target.replace(REPEATED, '') : record.target;
  // A refused creation has no target.
  const missing = before.trim().includes(' ', isRefused ? 'tried to '.length : 0) ? '' : record.action.split('.')[0];
  const named = rest.includes('%') ? partsOf(target || missing, record) : target ? partsOf(` (${target})`, record) : [];
  return [before, ...named, after].filter(Boolean);
}

/** Returns true if a target names exactly this object, such as `node 7` and not `node 70`. */
export const names = (target: string, object: string) =>
  target
    .split(object)
    .slice(1)
    .some((rest) => !/^[\w-]/.test(rest));
