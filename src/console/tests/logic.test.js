// Tests of the pure parts. chaos-tests/node/console tests the pages.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diff, merge } from '../app/policy/diff';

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
