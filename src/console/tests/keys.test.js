import assert from 'node:assert/strict';
import { test } from 'node:test';
import { shortCaller } from '../app/keys/origin';

test('the creator of a key is shown as a user where there is one', () => {
  assert.equal(shortCaller('API key 53f5 of user 2 (ann@example.com)'), 'ann@example.com');
  assert.equal(shortCaller('local socket, uid 0'), 'local socket, uid 0');
});
