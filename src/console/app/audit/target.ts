// Targets of audit records in plain words. The server stores the parameters of a path as they are. Pure.

import type { AuditRecord } from '../types';

/** What a record without a target is about, by the first word of its action. The default is "a WORD". */
const NOUNS: Record<string, string> = {
  access: 'a user',
  access_group: 'a group',
  apikey: 'an API key',
  audit: 'a change',
  auth: 'a login',
  client: 'an OAuth client',
  grace: 'users',
  join_token: 'a join token',
  preauthkey: 'a pre-auth key',
  reservation: 'a reserved name',
};

const REWRITES: [RegExp, string][] = [
  [/^(name|target|entity) /, ''],
  [/^(apikey|prefix) /, 'API key '],
  [/^preauthkey /, 'pre-auth key '],
  [/^join_token /, 'join token '],
  [/^client /, 'OAuth client '],
  [/^access (?=\S+$)/, 'request '],
  [/^(?=new device|login from |webhook for )/, 'a '],
  // Records of version 0.2.0 have both lists of an off-boarding, even if they are empty.
  [/, end \[(.*)\], hand over \[(.*)\]$/, ', revoke $1, hand over $2'],
  [/, (revoke|hand over) (?=,|$)/g, ''],
  // These numbers are results of a command, and identify nothing.
  [/^(addresses|auth|certificate|cluster|dns|session|settings) \d+$/, ''],
];

/** Parts of a target that repeat the changes of the record. */
const REPEATED = /, (tags|routes) \[.*\]$/;

export function nounOf(action: string) {
  const [kind] = action.split('.');
  return NOUNS[kind] ?? `a ${kind}`;
}

export function readableTarget({ action, target, changes }: AuditRecord) {
  const shortened = changes.length > 0 ? target.replace(REPEATED, '') : target;
  const named = action.startsWith('tailnet.') ? shortened.replace(/^name /, 'tailnet ') : shortened;
  return REWRITES.reduce((text, [pattern, replacement]) => text.replace(pattern, replacement), named);
}

/** Splits `user 2 (ann), role admin` after the object. The sentences about a request name its user instead. */
export function splitTarget(target: string) {
  if (target.startsWith('request ')) return { subject: '', details: target };
  // A separator inside parentheses does not count.
  const end = target.search(/(?<!\([^)]*)[,:] /);
  return end < 0 ? { subject: target, details: '' } : { subject: target.slice(0, end), details: target.slice(end + 2) };
}
