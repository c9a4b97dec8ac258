import assert from 'node:assert/strict';
import { test } from 'node:test';
import { canGiveTo, canRestore } from '../app/machines/owners';

const USERS = [
  { id: '1', name: 'mia' },
  { id: '2', name: 'adam', role: 'admin' },
  { id: '3', name: 'ivy', role: 'it-admin' },
];
const IT_ADMIN = {
  role: 'it-admin',
  permissions: ['devices:core'],
  grantableRoles: ['member', 'it-admin'],
  assignableTags: ['tag:desk'],
};

test('a node can be given only to a user whose role the session covers', () => {
  const names = (session) => USERS.filter((user) => canGiveTo(session, user)).map((user) => user.name);
  assert.deepEqual(names(IT_ADMIN), ['mia', 'ivy']);
  assert.deepEqual(names({ role: 'network-admin', grantableRoles: [] }), ['mia']);
});

test('a node can be restored only by a session that can give its user, tags and routes', () => {
  const nodes = [
    {},
    { tags: ['tag:desk'] },
    { tags: ['tag:db'] },
    { user: 'adam' },
    { approvedRoutes: ['10.0.0.0/8'] },
  ];
  const allowed = (session) =>
    nodes.map((node) => canRestore(session, { user: 'mia', tags: [], approvedRoutes: [], ...node }, USERS));
  assert.deepEqual(allowed(IT_ADMIN), [true, true, false, false, false]);
  assert.ok(allowed({ permissions: ['all'], grantableRoles: ['member', 'admin'] }).every(Boolean));
});
