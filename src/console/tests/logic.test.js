// Tests of the pure parts. chaos-tests/node/console tests the pages.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseFilter } from '../app/machines/filter';
import { diff, merge } from '../app/policy/diff';

const machine = (id, givenName, fields) => ({
  ...{ id, givenName, name: givenName, user: { name: 'alice', email: '' }, tags: [], ipAddresses: [`100.64.0.${id}`] },
  ...{ online: false, lastSeen: '2026-01-10T00:00:00Z', expiry: null, availableRoutes: [], approvedRoutes: [] },
  ...fields,
});
const MACHINES = [
  machine('1', 'laptop', {
    online: true,
    lastSeen: '2026-03-01T00:00:00Z',
    device: { os: 'macOS', clientVersion: '1.90.1' },
  }),
  machine('2', 'db', { tags: ['tag:db'], availableRoutes: ['10.0.0.0/8'] }),
  machine('3', 'old', { expiry: '2020-01-01T00:00:00Z', ipAddresses: ['fd7a:115c:a1e0::3'] }),
];

test('a node of a suspended user is not connected', () => {
  const suspended = machine('4', 'phone', { online: true, user: { name: 'bob', suspensionReason: 'a reason' } });
  const matches = (query) => parseFilter(query)(suspended);
  assert.deepEqual(['is:connected', 'is:suspended', 'disabled:any'].map(matches), [false, true, true]);
});

test('all words of a query must match', () => {
  const queries = {
    '': 'laptop db old',
    'LAP is:connected': 'laptop',
    'user:alice -is:connected': 'old',
    // The system of the others is not known yet.
    '-os:linux': 'laptop',
    '-linux': 'laptop',
    'managedby:tag:db has:unapproved-routes': 'db',
    'is:expired,tagged': 'db old',
    'lastseen:<2026-02-01 disabled:any': 'old',
    'version:1.90': 'laptop',
    'lap,old': 'laptop old',
    'lap,': 'laptop',
    'a1e0::3': 'old',
    'constructor:x': '',
  };
  for (const [query, names] of Object.entries(queries)) {
    const found = MACHINES.filter(parseFilter(query));
    assert.equal(found.map((node) => node.givenName).join(' '), names, query);
  }
  assert.throws(() => parseFilter('is:green'), /unknown state "green": use one of connected/);
  assert.throws(() => parseFilter('lastseen:yesterday'), /invalid lastseen/);
});

test('the changes of a diff turn one text into the other', () => {
  const texts = [''];
  for (const text of texts) if (text.length < 5) texts.push(`${text}a`, `${text}b`);
  for (const [a, b] of texts.flatMap((a) => texts.map((b) => [[...a], [...b]]))) {
    const patch = (lines, { start, end, lines: added }) => lines.toSpliced(start, end - start, ...added);
    assert.deepEqual(diff(a, b).reduceRight(patch, a), b);
    assert.deepEqual(merge(a, b, a).flat(), b);
    assert.deepEqual(merge(a, a, b).flat(), b);
    assert.deepEqual(merge(a, b, b).flat(), b);
  }
  assert.deepEqual(diff([...'abcd'], [...'axcd']), [{ start: 1, end: 2, lines: ['x'] }]);
});

test('a merge keeps the changes of both sides, and reports those that overlap', () => {
  const merged = (...texts) => merge(...texts.map((text) => [...text])).flat();
  assert.deepEqual(merged('abcde', 'xbcde', 'abcey'), [...'xbcey']);
  assert.deepEqual(merged('abc', 'axc', 'ayc'), ['a', { mine: ['x'], theirs: ['y'] }, 'c']);
  assert.deepEqual(merged('ab', 'axb', 'ayb'), ['a', { mine: ['x'], theirs: ['y'] }, 'b']);
});
