import assert from 'node:assert/strict';
import { test } from 'node:test';
import { byPrefix, creatorOf, prefixOf } from '../app/keys/origin';

test('a key finds its creator in the audit log', () => {
  const records = byPrefix([
    { target: 'pre-auth key 4052dafd5fdd, user 1, reusable', actor: 'API key 53f5 of user 2 (ann@example.com)' },
    { target: 'API key 047dbb01727b, scopes [dns]', actor: 'local socket, uid 0' },
  ]);
  assert.equal(creatorOf(records.get(prefixOf('hskey-auth-4052dafd5fdd-***'))), 'ann@example.com');
  assert.equal(creatorOf(records.get(prefixOf('hskey-api-047dbb01727b-***'))), 'local socket, uid 0');
});
