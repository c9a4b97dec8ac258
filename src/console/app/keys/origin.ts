// What the audit log tells about keys. Pure.

import type { AuditRecord } from '../types';

/** Returns the part of a masked key by which the audit log names it. */
export const prefixOf = (key: string) => key.split('-')[2] ?? key;

/** Returns the records that have created keys, by the prefixes of the keys. */
export function byPrefix(records: AuditRecord[]) {
  return new Map(records.map((record) => [/^(?:API|pre-auth) key (\w+)/.exec(record.target)?.[1], record]));
}

/** Returns the user in the name of an actor, or else that name. */
export const creatorOf = ({ actor }: AuditRecord) => /user \d+ \((.*)\)$/.exec(actor)?.[1] ?? actor;
