import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PRESETS, daysFrom, placeOf } from '../app/access/periods';
import { destinationOf, fieldsOf } from '../app/settings/stream_form';

test('a quarter follows the calendar, also across the end of a year', () => {
  const now = new Date(2027, 1, 15, 12);
  assert.deepEqual(PRESETS['This quarter'](now), { since: new Date(2027, 0) });
  assert.deepEqual(PRESETS['Last quarter'](now), { since: new Date(2026, 9), until: new Date(2027, 0) });
});

test('a period includes its last day', () => {
  assert.deepEqual(daysFrom('2026-10-01', '2026-12-31'), { since: new Date(2026, 9), until: new Date(2027, 0) });
  assert.deepEqual(daysFrom('2026-10-01', ''), { since: new Date(2026, 9) });
});

test('a bar without an end reaches the end of the timeline, which can have no length', () => {
  const [since, start, until] = ['01', '02', '05'].map((day) => `2027-01-${day}T00:00:00Z`);
  assert.deepEqual(placeOf({ start, end: null }, { since, until }), { start: 25, length: 75 });
  assert.deepEqual(placeOf({ start, end: null }, { since: start, until: start }), { start: 0, length: 0 });
});

test('a blank field of a stream clears its value, except for the secret', () => {
  assert.deepEqual(destinationOf({ secret: ' ', prefix: '', periodMinutes: '' }), { prefix: '', periodMinutes: 0 });
  const { value, isOptional } = fieldsOf({ destination: { format: 'splunk' }, hasSecret: true })[1];
  assert.deepEqual([value, isOptional], [undefined, true]);
});
