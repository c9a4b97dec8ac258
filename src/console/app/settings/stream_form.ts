// Fields of a log stream by its format, and the request for their values. Pure.

import type { Field, Values } from '../form';
import type { LogStream } from '../openapi';

const url = (placeholder: string): Field => ({ name: 'url', label: 'URL', placeholder });
const secret = (label: string): Field => ({ name: 'secret', label, type: 'password' });
const optional = (field: Field, hint: string): Field => ({ ...field, hint, isOptional: true });

const USER = optional({ name: 'user', label: 'User name' }, 'Only for Basic authentication.');
const AUTHORITY = optional(
  { name: 'caCertificate', label: 'CA certificate', type: 'textarea', placeholder: '-----BEGIN CERTIFICATE-----' },
  'Only if the receiver has a certificate from a private authority.',
);
const PERIOD = optional(
  { name: 'periodMinutes', label: 'Minutes between uploads', type: 'number', max: 1440, placeholder: '1' },
  'With 0, records are sent at once.',
);
const compression = (...names: string[]): Field => ({
  name: 'compression',
  label: 'Compression',
  options: [['none', 'None'], ...names.map((name): [string, string] => [name, name])],
  isOptional: true,
});

const JSON_FIELDS = [
  url('https://logs.example.com/ingest'),
  USER,
  optional(secret('Token or password'), 'Without a user name, it is sent as a bearer token.'),
  compression('gzip', 'zstd'),
  AUTHORITY,
];

export const FORMATS: Record<string, { title: string; fields: Field[] }> = {
  json: { title: 'JSON lines', fields: JSON_FIELDS },
  splunk: {
    title: 'Splunk',
    fields: [url('https://splunk.example.com:8088/services/collector/event'), secret('Token'), AUTHORITY],
  },
  elastic: {
    title: 'Elastic',
    fields: [
      url('https://elastic.example.com:9200/audit/_bulk'),
      USER,
      optional(secret('API key or password'), 'Without a user name, it is sent as an API key.'),
      AUTHORITY,
    ],
  },
  datadog: { title: 'Datadog', fields: [url('https://http-intake.logs.datadoghq.com/api/v2/logs'), secret('API key')] },
  syslog: { title: 'Syslog over TLS', fields: [url('tls://syslog.example.com:6514'), AUTHORITY] },
  s3: {
    title: 'S3',
    fields: [
      { name: 'bucket', label: 'Bucket', placeholder: 'example-audit' },
      { name: 'region', label: 'Region', placeholder: 'us-east-1', isOptional: true },
      { name: 'prefix', label: 'Directory', placeholder: 'hydrascale/audit', isOptional: true },
      optional(url('https://s3.example.com'), 'Only for a service other than Amazon S3.'),
      { name: 'user', label: 'Access key ID', placeholder: 'AKIAIOSFODNN7EXAMPLE' },
      secret('Secret access key'),
      PERIOD,
      compression('gzip', 'zstd'),
      AUTHORITY,
    ],
  },
};

export const RECORDS: Record<LogStream['records'], string> = {
  audit: 'Audit log',
  connections: 'Connections',
  sessions: 'Recorded sessions',
};

export const NEW_FIELDS: Field[] = [
  { name: 'name', label: 'Name', placeholder: 'siem', hint: 'Lowercase letters, digits and hyphens.' },
  {
    name: 'records',
    label: 'Records',
    value: 'audit',
    options: Object.entries(RECORDS),
    hint: 'Sessions are described without their content. This cannot be changed later.',
  },
  {
    name: 'format',
    label: 'Format',
    value: 'json',
    options: Object.entries(FORMATS).map(([format, { title }]) => [format, title]),
  },
  ...Object.entries(FORMATS).flatMap(([value, { fields }]) =>
    fields.map((field) => ({ ...field, shownIf: { name: 'format', value } })),
  ),
];

/** The formats that only the API offers are variants of JSON lines. */
export const fieldsOf = ({ destination, hasSecret }: Pick<LogStream, 'destination' | 'hasSecret'>) =>
  (FORMATS[destination.format!]?.fields ?? JSON_FIELDS).map((field): Field => {
    if (field.name !== 'secret') return { ...field, value: String(destination[field.name as 'url'] ?? '') };
    return hasSecret ? optional(field, 'Leave it blank to keep the stored one. A new host needs it again.') : field;
  });

/** Returns the fields of a request. A blank one clears its value, except for the secret. */
export const destinationOf = (values: Partial<Values>) =>
  Object.fromEntries(
    Object.entries(values)
      .filter(([name, text]) => name !== 'secret' || text?.trim())
      .map(([name, text]) => [name, name === 'periodMinutes' ? Number(text) : text]),
  );
