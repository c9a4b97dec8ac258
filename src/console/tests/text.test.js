import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { setClock } from '../app/clock';
import { hasPassed, shellWord } from '../app/text';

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
