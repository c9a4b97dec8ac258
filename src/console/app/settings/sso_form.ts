// Conversion between the settings of an identity provider and the values of their form.

import { ApiError } from '../api';
import { words } from '../text';

/** Keys of the block `oidc`. */
export type Settings = Record<string, unknown>;
type Values = Record<string, string>;

const TEXTS = ['issuer', 'client_id', 'refresh_interval'];
const LISTS = ['allowed_domains', 'allowed_users', 'scope'];
const LIMITS = ['allowed_domains', 'allowed_users', 'allowed_groups'];

/** The server also accepts words in place of a list. */
const list = (value: unknown) => (Array.isArray(value) ? value : String(value ?? '').split(/\s+/));

export const toForm = (settings: Settings): Values => ({
  allowAll: settings.issuer && !LIMITS.some((key) => list(settings[key]).join('')) ? 'on' : '',
  ...Object.fromEntries([...TEXTS, ...LISTS].map((key) => [key, list(settings[key]).join(' ')])),
  allowed_groups: list(settings.allowed_groups).join('\n'),
});

/** Moves a refusal of the settings to its field, and replaces the flags and keys of the command line by labels. */
export function inFormWords(error: ApiError, fields: { name: string; label: string }[]) {
  if (error.status !== 400 || error.location) return error;
  const plain = error.message.replace(/ \(--[\w-]+\)/g, '');
  const keyOf = (name: string) => new RegExp(`(?<![\\w/-])\`?(oidc\\.)?${name}\\b(?![/-])\`?`);
  const field = fields.find(({ name }) => keyOf(name).test(plain));
  if (plain.includes('allowed domains')) return new ApiError(plain, 400, 'body.allowed_domains');
  return field ? new ApiError(plain.replace(keyOf(field.name), field.label), 400, `body.${field.name}`) : error;
}

/** Keeps the settings that the form lacks, unless they belong to another issuer. */
export const fromForm = (stored: Settings, values: Values): Settings => ({
  ...(stored.issuer === values.issuer.trim() && stored),
  ...Object.fromEntries(TEXTS.map((key) => [key, values[key].trim()])),
  ...Object.fromEntries(LISTS.map((key) => [key, words(values[key])])),
  allowed_groups: values.allowed_groups
    .split('\n')
    .map((group) => group.trim())
    .filter(Boolean),
});
