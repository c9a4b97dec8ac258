// What is wrong with the input of a form, and at which field. Pure.

import type { ApiError } from './api';
import type { Field, Values } from './form';
import { grouped, words } from './text';

/** A larger number would not arrive at the server as it was typed. */
const NUMBER_MAX = Number.MAX_SAFE_INTEGER;

/** Returns the problem of a field that can be seen without the server; an empty text if there is none. */
export function problemOf(field: Field, text = '', validity?: Partial<ValidityState>) {
  const { type, options, control, isOptional, min = 0, max = NUMBER_MAX } = field;
  if (type === 'checkbox') return '';
  if (validity?.badInput) return 'Enter a complete date.';
  if (options) return validity?.valueMissing ? 'Choose one of these.' : '';
  // A list of nothing but separators would be sent as an empty one, which deletes.
  const isBlank = control ? validity?.valueMissing || text === '[]' : words(text).length === 0;
  if (isBlank && !isOptional) return 'This field cannot be empty.';
  if (type === 'number' && text && !(/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max)) {
    const isOpen = max === NUMBER_MAX && !(Number(text) > max);
    return `Enter a whole number${isOpen ? `, ${grouped(min)} or more` : ` from ${grouped(min)} to ${grouped(max)}`}.`;
  }
  return (text && field.check?.(text)) || '';
}

/** Returns the field that the server names, the one whose input it quotes, or the only text of a form that it refuses. */
export function fieldOf({ location, status, message }: ApiError, fields: Field[], values: Values) {
  const name = location.replace(/^(body|path|query)\./, '').split(/[.[]/)[0];
  const named = fields.find((field) => field.name === name);
  if (named || ![400, 401, 409].includes(status)) return named;
  const texts = fields.filter((field) => field.type !== 'checkbox');
  const only = (found: Field[]) => (found.length === 1 ? found[0] : undefined);
  const isQuoted = (field: Field) => words(values[field.name] ?? '').some((word) => message.includes(`"${word}"`));
  // A label of one word, such as Name, is too common in messages.
  const isMentioned = ({ label = '' }: Field) => label.includes(' ') && message.includes(label.toLowerCase());
  const isRequired = (field: Field) => !field.isOptional;
  return [isQuoted, isMentioned, isRequired].map((test) => only(texts.filter(test))).find(Boolean);
}

/** Replaces the names that the API has for the fields, such as `endpointUrl`, by their labels. */
export const inWordsOf = (fields: Field[], message: string) =>
  message.replace(/"[^"]*"|`[^`]*`|[\w.]*\w/g, (word) => {
    const field = /[A-Z_.]/.test(word) && fields.find(({ name, type }) => name === word && type !== 'checkbox');
    return field ? `“${field.label}”` : word;
  });
