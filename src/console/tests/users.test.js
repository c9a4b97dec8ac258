import assert from 'node:assert/strict';
import { test } from 'node:test';
import { linkChoices } from '../app/users/link_choices';
import { secondName, userName } from '../app/users/name';
import { includesAllOwners } from '../app/users/owners';

const PROVIDERS = [{ name: 'default', issuer: 'https://id/' }];
const local = { id: '1', name: 'ann', email: 'ann@example.com', providerId: '' };
const unnamed = { id: '2', name: 'https://id/a%7C1', displayName: '', email: '', providerId: 'https://id/a%7C1' };
const former = { id: '3', name: 'bob', email: '', providerId: 'https://id/old/bob' };

test('an account without a name is not shown as its URL', () => {
  const names = [local, unnamed, { ...unnamed, displayName: 'Ann A' }].map(userName);
  assert.deepEqual(names, ['ann', 'Unnamed account (user 2)', 'Ann A (user 2)']);
});

test('a user can be linked by the email address, or to an account of a current provider', () => {
  const requests = (user) =>
    [...linkChoices(user, [local, unnamed, former], PROVIDERS).values()].map((one) => one.request);
  const pending = { user: '1', provider: 'default' };
  assert.deepEqual(requests(local), [pending, { ...pending, subject: 'a|1' }]);
  assert.deepEqual(requests({ ...local, awaitedIssuer: 'https://id' }), [{ ...pending, subject: 'a|1' }]);
  assert.deepEqual(requests(unnamed), []);
});

test('the second name of a user never repeats the first', () => {
  const users = [
    { ...local, displayName: 'Ann A' },
    { ...local, displayName: 'ann' },
    { ...local, name: local.email },
  ];
  assert.deepEqual(users.map(secondName), ['Ann A', 'ann@example.com', undefined]);
});

test('users together remove the last owner if no other owner is active', () => {
  const [ann, bob] = ['1', '2'].map((id) => ({ id, role: 'owner' }));
  assert.ok(includesAllOwners([ann, bob], [ann, bob, former]));
  assert.ok(includesAllOwners([ann], [ann, { ...bob, suspendedBy: ['admin'] }]));
  assert.ok(!includesAllOwners([ann], [ann, bob]));
  assert.ok(!includesAllOwners([former], [former]));
});
