import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { setClock } from '../app/clock';
import {
  exactDuration,
  hasPassed,
  items,
  parseDuration,
  shellWord,
  shortDuration,
  size,
  titleOf,
  withPolicyLine,
} from '../app/text';

test('a tag in a copied command stays one word', () => {
  for (const text of ['tag:web,tag:db', 'tag:a $HOME', `tag:it's "so"`, ''])
    assert.equal(execFileSync('sh', ['-c', `printf '[%s]' ${shellWord(text)}`]).toString(), `[${text}]`);
});

test('a key does not look expired in a browser whose clock is ahead', () => {
  setClock('2001-01-01T00:00:00Z');
  assert.deepEqual(
    ['2000-12-31T00:00:00Z', '2001-01-02T00:00:00Z'].map((time) => hasPassed(time)),
    [true, false],
  );
});

test('a duration that somebody has set is not rounded', () => {
  const texts = ['12h', '36h', '1224s', '400d', '2w'].map(parseDuration);
  assert.deepEqual(texts.map(exactDuration), [
    '12 hours',
    '1 day 12 hours',
    '20 minutes 24 seconds',
    '400 days',
    '14 days',
  ]);
  assert.deepEqual(texts.map(shortDuration), ['12h', '1d12h', '20m24s', '400d', '14d']);
  assert.deepEqual(texts.map(shortDuration).map(parseDuration), texts);
});

test('sizes and identifiers become words', () => {
  assert.deepEqual([0, 1023, 1536, 64 * 2 ** 20].map(size), ['0 B', '1023 B', '1.5 KiB', '64 MiB']);
  assert.equal(titleOf('relayed_bytes_per_second'), 'Relayed bytes per second');
  assert.equal(titleOf('subnetIPForwardingNotEnabled'), 'Subnet IP forwarding not enabled');
});

test('a name in a list can contain spaces', () => {
  assert.deepEqual(items(' group:Site Reliability@default ,, ann\n'), ['group:Site Reliability@default', 'ann']);
});

test('a position in the policy follows the message, in words', () => {
  assert.equal(withPolicyLine('line 4, column 25: group:a owns a tag'), 'group:a owns a tag (line 4 of the policy)');
  assert.equal(withPolicyLine('no position'), 'no position');
});
