// Tests of the pure parts of the pages for machines and routes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { toCsv } from '../app/machines/csv';
import { diagnose } from '../app/machines/diagnosis';
import { facetsOf, toggled, withLocalDays } from '../app/machines/facets';
import { isConnected } from '../app/machines/filter';
import { guidesFor } from '../app/machines/guides';
import { offersOf } from '../app/machines/routes';
import { inDays } from '../app/text';

const machine = (fields, device) => ({
  ...{ id: '1', givenName: 'laptop', name: 'laptop', user: { name: 'alice', email: '' }, tags: [], ipAddresses: [] },
  ...{ online: true, lastSeen: inDays(-1), expiry: null, availableRoutes: [], approvedRoutes: [], subnetRoutes: [] },
  device: { os: 'linux', clientVersion: '1.90.1-t123', ...device },
  ...fields,
});

test('an export contains no formula', () => {
  const names = {
    '=1+1': `"'=1+1"`,
    ' @SUM(A1)': `"' @SUM(A1)"`,
    'a;-1': `"a;'-1"`,
    'a\n+1': `"a\n'+1"`,
    'a",=1': '"a"",=1"',
    'web-1': '"web-1"',
  };
  for (const [name, cell] of Object.entries(names))
    assert.ok(toCsv([machine({ name })]).includes(`"laptop",${cell},"alice"`), name);
});

test('a menu has the choices that match a node, with their words', () => {
  const counts = {
    states: { expired: 2 },
    users: { Bob: 1 },
    tags: { 'tag:db': 3 },
    systems: { linux: 4 },
    versions: {},
  };
  const choices = facetsOf(counts).flatMap(({ key, choices }) =>
    choices.map(({ value, label, count }) => `${toggled('', key, value)} ${label} ${count}`),
  );
  assert.deepEqual(choices, ['is:expired Key expired 2', 'user:bob Bob 1', 'tag:db tag:db 3', 'os:linux Linux 4']);
});

test('only the days of lastseen become times', () => {
  const start = new Date(2026, 0, 31).toJSON();
  assert.equal(
    withLocalDays('<2026-01-31 -lastseen:connected,<2026-01-31'),
    `<2026-01-31 -lastseen:connected,<${start}`,
  );
  assert.equal(withLocalDays('lastseen:>2026-13-45'), 'lastseen:>2026-13-45');
});

test('a choice changes only its own word of the query', () => {
  assert.equal(toggled('web os:linux -os:ios', 'os', 'macos'), 'web os:linux,macos -os:ios');
  assert.equal(toggled('OS:Linux web', 'os', 'linux'), 'web');
});

test('each obstacle is explained, and its node is not connected', () => {
  const cases = [
    [machine({ user: { name: 'bob', suspensionReason: 'a reason' } }), /bob is suspended/],
    [machine({ expiry: inDays(-2) }), /expired 2 days ago/],
    [machine({ awaitsApproval: true }), /waiting for approval/],
    [machine({}, { tailnetLockError: 'no valid signature' }), /no valid signature/],
    [machine({ online: false }), /last seen 1 day ago/],
  ];
  const causes = (node) => diagnose(node).flatMap((check) => check.problem?.[0] ?? []);
  for (const [node, cause] of cases) {
    assert.match(causes(node).join(), cause);
    assert.ok(!isConnected(node));
  }
  assert.deepEqual(causes(machine()), []);
});

test('a router has one role for each route', () => {
  const routes = { availableRoutes: ['0.0.0.0/0', '::/0', 'a', 'b', 'c'], approvedRoutes: ['::/0', 'a', 'b', 'd'] };
  const roles = (online) => offersOf(machine({ ...routes, subnetRoutes: ['a'], online })).map((offer) => offer.role);
  assert.deepEqual(roles(true), ['Available', 'Primary', 'Standby', 'Needs approval', 'Not advertised']);
  assert.deepEqual(roles(false).slice(0, 3), Array(3).fill('Unavailable'));
});

test('a router with shields up is unavailable, and its page says why', () => {
  const routes = { availableRoutes: ['a'], approvedRoutes: ['a'], subnetRoutes: ['a'] };
  const router = machine(routes, { blocksIncomingConnections: true });
  assert.equal(offersOf(router)[0].role, 'Unavailable');
  assert.match(diagnose(router).at(-1).problem[0], /can use its routes/);
});

test('each guide names the server, and shares no key', () => {
  for (const [system, { key, steps, share }] of Object.entries(guidesFor('https://hs.example', 'SECRET'))) {
    const code = steps.map((step) => step.code).join();
    assert.ok(code.includes('https://hs.example'), system);
    assert.equal(code.includes('SECRET'), key !== 'none', system);
    assert.ok(!share?.[0].includes('SECRET'), system);
  }
});
