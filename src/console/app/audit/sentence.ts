// Audit records as sentences. Pure.

import type { AuditRecord } from '../types';
import ENDPOINT_ACTIONS from './endpoint_actions.json';
import { nounOf, readableTarget, splitTarget } from './target';

/** What an action does, as "past tense|infinitive rest"; `%` is the place of the target. */
export const ACTIONS: Record<string, string> = {
  // Generated from the endpoints in src/api-types. The other actions have no endpoint.
  ...ENDPOINT_ACTIONS,
  'access.expire': 'closed|close an expired access request of %',
  'admin.sign_in': 'signed|sign in',
  'api.authenticate': 'used|use the API',
  'api.dry_run': 'previewed|preview a change',
  'audit.skip': 'skipped|skip the IDs that records after the backup may have had',
  'audit.trim': 'deleted|delete old audit records',
  'cli_login.approve': 'approved|approve a command-line login on %',
  'cli_login.reject': 'rejected|reject a command-line login on %',
  'config.load': 'changed|change settings while starting %',
  'config.reload': 'changed|change settings while reloading %',
  'credential.confirm': 'accepted|accept that a former user knows the secret of %',
  'device_approval.set': 'changed|change the device approval setting',
  'dns.load': 'replaced|replace the DNS records from the file',
  'inventory.sync': 'updated|update posture attributes from %',
  'lock.begin': 'prepared|prepare %',
  'lock.disable': 'disabled|disable %',
  'lock.enable': 'enabled|enable %',
  'lock.sign': 'signed|sign nodes for %',
  'lock.update': 'changed|change the trusted keys of %',
  'node.approve_routes': 'approved|approve routes of %',
  'node.login': 'authenticated|authenticate %',
  'node.logout': 'logged|log out %',
  'node.report_posture': 'reported|report posture attributes of %',
  'node.reuse_name': 'gave|give % the name of the node that it replaces',
  'node.set_hostname': 'changed|change the host name of %',
  'node.withdraw_routes': 'withdrew|withdraw routes of %',
  'node.yield_name': 'took|take the name of % for its replacement',
  'policy.load': 'applied|apply % at startup',
  'replica.repair': 'started|start the repair of %',
  'scim.authenticate': 'used|use SCIM',
  'scim.group.create': 'provisioned|provision %',
  'scim.group.delete': 'deleted|delete %',
  'scim.group.update': 'updated|update %',
  'scim.request': 'sent|send a SCIM request',
  'scim.user.activate': 'activated|activate %',
  'scim.user.create': 'provisioned|provision %',
  'scim.user.deactivate': 'deactivated|deactivate %',
  'scim.user.delete': 'deprovisioned|deprovision %',
  'scim.user.update': 'updated|update %',
  'service.advertise': 'advertised|advertise %',
  'ssh.archive': 'archived|archive %',
  'ssh.check': 'confirmed|confirm an SSH login',
  'ssh.record': 'recorded|record the SSH session of %',
  'sso.sign_in': 'signed|sign in',
  'tailnet.enter': 'entered|enter %',
  'user.accept_invitation': 'accepted|accept an invitation',
  'user.announce_end': 'announced|announce the end date of %',
  'user.grace': 'started|start the grace period of %',
  'user.refresh': 'updated|update %',
  'workload.sign_in': 'exchanged|exchange an ID token',
};

/** Object that a record names, and that can have a page. */
export interface Mention {
  kind: 'node' | 'user' | 'policy' | 'service' | 'recording';
  id: string;
  /** Name at the time of the record, if it has one. */
  name?: string;
}

export type Part = string | Mention;

const MENTION = /\b(node|user|policy) (\d+)(?: \(([^)]*)\))?|(svc:[a-z0-9-]+)|\brecording ([\da-f]{16}(?:\.\d+)?)/g;

/** Splits a text at the objects that it names. */
export function partsOf(text: string, record?: AuditRecord): Part[] {
  const [parts, changes]: [Part[], AuditRecord['changes']] = [[], record?.changes ?? []];
  let end = 0;
  for (const match of text.matchAll(MENTION)) {
    const [whole, kind, id, name, service, recording] = match;
    const changeOf = (field: string) =>
      changes.find((change) => change.object === `${kind} ${id}` && change.field === field);
    const named = changeOf('name');
    // An account at an identity provider may have no name.
    const others = name === '' ? ['display name', 'email'].map(changeOf) : [];
    const names = [named?.before, name, named?.after, ...others.flatMap((other) => [other?.before, other?.after])];
    const mention = {
      kind: (kind ?? (service ? 'service' : 'recording')) as Mention['kind'],
      id: id ?? service ?? recording,
    };
    parts.push(text.slice(end, match.index), { ...mention, name: names.find(Boolean) });
    end = match.index + whole.length;
  }
  return [...parts, text.slice(end)].filter(Boolean);
}

/** Returns the actor of a record. For the key of a user, that is the user. */
export function actorOf({ actor, action }: AuditRecord): Part[] {
  if (action === 'audit.skip') return ['A restore of the cluster from a backup'];
  // The login is an account of the replica's host, and not a user of the tailnet.
  const [, socket, login] = /^(local socket, uid \d+), login (.+)$/s.exec(actor) ?? [];
  if (login) return [`${login} (${socket})`];
  return partsOf(withoutEmptyName(actor).replace(/^API key \S+ of (?=user )/, ''));
}

export const withoutEmptyName = (actor: string) => actor.replace(/ \(\)$/, '');

/** Returns the value that selects the actor as the page shows it, and its name: a user, whatever the key. */
export function personOf(recorded: string) {
  const [, id, name] = /^(?:API key \S+ of )?user (\d+) \((.*)\)$/s.exec(recorded) ?? [];
  return id
    ? { actor: `user:${id}`, name: name || `user ${id}` }
    : { actor: recorded, name: withoutEmptyName(recorded) };
}

/** Returns what the actor of a record did, such as "renamed", a node, and further details in parentheses. */
export function sentenceOf(record: AuditRecord): Part[] {
  const phrase = ACTIONS[record.action] ?? `called|call ${record.action}`;
  const [, past, infinitive, rest] = /^(\w+)\|(\w+)(.*)$/.exec(phrase)!;
  const [before, after] = `${record.result === 'refused' ? `tried to ${infinitive}` : past}${rest}`.split('%');
  const target = readableTarget(record);
  const note = (details: string) => (details ? partsOf(` (${details})`, record) : []);
  if (after === undefined) return [before, ...note(target)];
  const { subject, details } = splitTarget(target);
  const named = subject ? withSubject(before, partsOf(subject, record)) : [withoutSubject(before, record.action)];
  const newValue = /\.(rename|set_role|set_address|move)$/.test(record.action) && details.replace(/^\w+ /, ' to ');
  return [...named, after, ...(newValue ? partsOf(newValue, record) : note(details))].filter(Boolean);
}

/** A user without a known name is shown as "user 9", which must not follow "the user". */
function withSubject(start: string, subject: Part[]): Part[] {
  const isNamed = typeof subject[0] === 'string' ? !subject[0].startsWith('user ') : subject[0].name;
  return [isNamed ? start : start.replace(/the user $/, ''), ...subject];
}

/** A refused request may have no target: it tried to create "a user", or to revoke "an API key". */
function withoutSubject(start: string, action: string) {
  const own = /the (user|service|DNS \w+) $/;
  return own.test(start) ? start.replace(own, 'a $1') : start + nounOf(action);
}
