// Changed fields of audit records in plain words. The server stores them as plain numbers. Pure.

import { exactDuration, grouped, rate, size } from '../text';

export const fieldName = (field: string) => field.replace(' in ms', '').replaceAll('_', ' ');

export function fieldValue(field: string, value: string) {
  if (!/^\d+$/.test(value)) return value;
  if (field.includes(' in ms')) return exactDuration(Number(value));
  if (field.endsWith('bytes_per_second')) return rate(Number(value));
  if (field.endsWith('_bytes')) return size(Number(value));
  return field.startsWith('quota ') ? grouped(Number(value)) : value;
}
