// Changed fields of audit records in plain words. The server stores them in the form of the API. Pure.

import { exactDuration, grouped, parseDuration, rate, size, withLocalTimes } from '../text';

/** Fields that are named after a setting, such as `node.prune_after`. */
const SETTING = /^(limit of )?[a-z_]+\.[a-z_\d.]+$/;
const SWITCH =
  /^(device[ _]approval|member page|automatic updates|MagicDNS|override local DNS|certificates|SCIM of .*)$/;
const STATE = /^(authorized|suspended|deleted|drained|repeats)$/;

export function fieldName(field: string) {
  if (field === 'authorized') return 'approved';
  if (SETTING.test(field)) return field.replace(/[._]/g, ' ').replace(/\bapi\b/, 'API');
  return field.replace(' in ms', '').replaceAll('_', ' ');
}

export function fieldValue(field: string, value: string) {
  const isSetting = SETTING.test(field);
  if (value === 'true' || value === 'false') {
    if (STATE.test(field)) return value === 'true' ? 'yes' : 'no';
    if (isSetting || SWITCH.test(field)) return value === 'true' ? 'on' : 'off';
  }
  if (/^0s?$/.test(value) && (isSetting || field === 'node expiry in ms'))
    return /^limit of |max_/.test(field) ? 'no limit' : 'never';
  if (isSetting && parseDuration(value) > 0) return exactDuration(parseDuration(value));
  if (!/^\d+$/.test(value)) return withLocalTimes(value);
  if (field.includes(' in ms')) return exactDuration(Number(value));
  if (field.endsWith('bytes_per_second')) return rate(Number(value));
  if (field.endsWith('_bytes')) return size(Number(value));
  return field.startsWith('quota ') ? grouped(Number(value)) : value;
}
