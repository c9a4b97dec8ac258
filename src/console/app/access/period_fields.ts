// Fields with which a form chooses a period. Pure.

import { ApiError } from '../api';
import type { Field, Values } from '../form';
import { type Presets, daysFrom } from './periods';

const DATES = 'Choose dates';

export function periodFields(presets: Presets): Field[] {
  const shownIf = { name: 'period', value: DATES };
  return [
    { name: 'period', label: 'Period', options: [...Object.keys(presets), DATES].map((name) => [name, name]) },
    { name: 'since', label: 'First day', type: 'date', shownIf },
    { name: 'until', label: 'Last day', type: 'date', shownIf, isOptional: true },
  ];
}

/** Returns the parameters of the API for a form's values. Without a valid period, the first preset applies. */
export function periodQuery({ period, since: first, until: last, ...filters }: Values, presets: Presets, now: Date) {
  const preset = Object.hasOwn(presets, period) ? presets[period] : Object.values(presets)[0];
  const { since, until } = period === DATES ? daysFrom(first, last) : preset(now);
  if (since && until && until <= since) throw new ApiError('The last day cannot be before the first.', 400, 'until');
  // `toJSON` returns null for an invalid date.
  const parameters = Object.entries({ ...filters, since: since?.toJSON() ?? '', until: until?.toJSON() ?? '' });
  return new URLSearchParams(parameters.filter(([, value]) => value));
}

export const withValues = (fields: Field[], values: Values = {}) =>
  fields.map((field) => ({ ...field, value: values[field.name] }));
