import assert from 'node:assert/strict';
import { test } from 'node:test';
import { entriesOf, propertyOf, usesOf } from '../app/users/groups';

const POLICY = `{
  // "group:commented"
  "Groups": {
    "group:dev": ["ann@", "ann@example.com", "bob@example.com", "gone@"],
  },
  "tagOwners": {"tag:web": ["group:dev"]},
  "grants": [
    {"src": ["group:dev", "group:empty@default"], "Dst": ["tag:web"], "ip": ["443"]},
  ],
}`;

test('the uses of a group have their lines', () => {
  const [owner, grant, ...others] = usesOf(entriesOf(POLICY), 'group:dev');
  assert.deepEqual(
    [owner.line, owner.name, grant.line, propertyOf(grant, 'dst'), others],
    [6, 'tag:web', 8, ['tag:web'], []],
  );
});

test('an empty policy has no entries', () => {
  for (const text of ['', '{}', '{"groups": null, "randomizeClientPort": true}']) assert.deepEqual(entriesOf(text), []);
});
