// Targets of audit records in plain words. The server stores the parameters of a path as they are. Pure.

import { exactDuration, parseDuration, withLocalTimes } from '../text';
import type { AuditRecord } from '../types';
import { fieldName, fieldValue } from './fields';

/** What a record without a target is about, by the first word of its action. The default is "a WORD". */
const NOUNS: Record<string, string> = {
  access: 'a user',
  access_group: 'a group',
  apikey: 'an API key',
  audit: 'a change',
  auth: 'a login',
  client: 'an OAuth client',
  config: 'a file',
  grace: 'users',
  inventory: 'an inventory',
  join_token: 'a join token',
  log_stream: 'a log stream',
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
  [/^api-key:/, 'API key '],
  [/^1 (user|node|record)s\b/, '1 $1'],
  [/^nameservers /, 'name servers '],
  [/ \[\]/g, ' none'],
  // These numbers are results of a command, and identify nothing.
  [/^(addresses|auth|certificate|cluster|dns|session|settings) \d+$/, ''],
];

/** Parts of a target that repeat the changes of the record. */
const REPEATED = /, ((tags|routes|scopes) \[.*\]|expiry \S+)$/;

export function nounOf(action: string) {
  const [kind] = action.split('.');
  return NOUNS[kind] ?? `a ${kind}`;
}

export function readableTarget({ action, target, changes }: AuditRecord) {
  if (target.startsWith('{')) return changes.length > 0 ? '' : readableBody(action, target);
  const shortened = changes.length > 0 ? target.replace(REPEATED, '') : target;
  const named = action.startsWith('tailnet.') ? shortened.replace(/^name /, 'tailnet ') : shortened;
  const rewritten = REWRITES.reduce((text, [pattern, replacement]) => text.replace(pattern, replacement), named);
  return withLocalTimes(rewritten)
    .replace(/(?<= )\[([^\]]*)\]/g, (_, list: string) => list.replaceAll('","', ' ').replaceAll('"', ''))
    .replace(/(?<=^not seen for )(\d+[ywdhms])+/, (time) => exactDuration(parseDuration(time)));
}

/** Returns the values of a request that the server has stored as JSON. */
function readableBody(action: string, json: string) {
  const isDomains = action.startsWith('dns.');
  function describe([name, value]: [string, unknown]) {
    const text = leavesOf(value).join(', ');
    if (isDomains) return `${name}: ${text || 'none'}`;
    return `${fieldName(name)}: ${value === null ? 'default' : fieldValue(name, text) || 'none'}`;
  }
  try {
    return Object.entries(JSON.parse(json)).map(describe).join('; ');
  } catch {
    // The server shortens a long target.
    return json
      .replace(/[{}[\]"]+/g, ' ')
      .replace(/ ([:,]) ?/g, '$1 ')
      .trim();
  }
}

const leavesOf = (value: unknown): string[] =>
  typeof value === 'object' ? Object.values(value ?? {}).flatMap(leavesOf) : [String(value)];

/** Splits `user 2 (ann), role admin` after the object. The sentences about a request name its user instead. */
export function splitTarget(target: string) {
  if (target.startsWith('request ')) return { subject: '', details: target };
  // A separator inside parentheses does not count.
  const end = target.search(/(?<!\([^)]*)[,:] /);
  return end < 0 ? { subject: target, details: '' } : { subject: target.slice(0, end), details: target.slice(end + 2) };
}
