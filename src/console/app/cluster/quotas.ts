// Quotas of a tailnet in the units that people use. Pure.

import type { Field, Values } from '../form';
import { titleOf } from '../text';

const MIB = 2 ** 20;

/** Labels and sizes of the units, in the order of the form. */
const QUOTAS: Record<string, [string, number]> = {
  nodes: ['Nodes', 1],
  users: ['Users', 1],
  keys: ['Keys', 1],
  stored_bytes: ['Stored data, in MiB', MIB],
  policy_bytes: ['Size of the policy, in kB', 1000],
  audit_bytes: ['Size of the audit log, in MiB', MIB],
  archive_bytes: ['Size of the archive, in MiB', MIB],
  changes_per_second: ['Changes per second', 1],
  relayed_bytes_per_second: ['Relayed traffic, in MB/s', 1_000_000],
};

/** A newer replica can have more quotas. */
const unitOf = (name: string) => QUOTAS[name] ?? [titleOf(name), 1];

const checkAmount = (text: string) => !/^\d{1,9}(\.\d+)?$/.test(text) && 'Enter a number, such as 8 or 12.5.';

export const quotaFields = (quotas: Record<string, number>) =>
  [...new Set([...Object.keys(QUOTAS), ...Object.keys(quotas)])]
    .filter((name) => name in quotas)
    .map((name): Field => {
      const [label, unit] = unitOf(name);
      const value = `${Number((quotas[name] / unit).toFixed(6))}`;
      return { name, label, value, ...(unit === 1 ? { type: 'number' } : { check: checkAmount }) };
    });

/** Returns only the edited quotas, because the default of one follows the others. */
export const editedQuotas = (values: Values, edited: Set<string>) =>
  Object.fromEntries([...edited].map((name) => [name, Math.round(Number(values[name]) * unitOf(name)[1])]));

/** Replaces the names of quotas in a message of the server. */
export const withQuotaLabels = (text: string) =>
  text.replace(/`?\b([a-z]+(?:_[a-z]+)+)\b`?/g, (word, name) => QUOTAS[name]?.[0].split(',')[0].toLowerCase() ?? word);
