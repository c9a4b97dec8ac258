// Tests of the matrix of access.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { arrange, portsOf } from '../app/network/cells';

const entry = (line, src, dst, services) => ({
  ...{ line, services, owners: 'any', postures: [] },
  ...{ src: { selector: src, hosts: 0 }, dst: { selector: dst, hosts: 1 } },
});
const ENTRIES = [
  entry(1, 'group:dev', 'tag:db', ['tcp:5432']),
  entry(2, 'tag:ci', 'tag:db', ['ssh:root', 'ssh:git']),
  entry(2, 'group:dev', 'tag:db', ['ssh:root', 'ssh:git']),
];

test('a port that needs a posture or a request is not shown as plain access', () => {
  const entries = [
    entry(1, 'a@', 'b@', ['tcp:22']),
    { ...entry(2, 'a@', 'b@', ['tcp:22', 'tcp:5432']), postures: ['posture:linux'] },
    { ...entry(3, 'a@', 'b@', ['tcp:80']), needsRequest: true },
  ];
  assert.deepEqual(portsOf({ entries }), ['tcp:22', 'tcp:5432 (posture)', 'tcp:80 (on request)']);
});

test('each selector appears once', () => {
  const { sources, destinations, cells } = arrange({ entries: ENTRIES, hosts: [] });
  assert.deepEqual([sources, destinations], [['group:dev', 'tag:ci'], ['tag:db']]);
  assert.deepEqual(portsOf(cells.get('group:dev').get('tag:db')), ['tcp:5432', 'ssh']);
});

test('a rule for everything appears in the columns whose hosts it reaches', () => {
  const columns = {
    '*': { nodes: ['1', '2'], networks: ['10.0.0.0/8', '100.100.0.1', 'fd00:1::/32', '192.168.0.1-192.168.0.9'] },
    'tag:db': { nodes: ['1'] },
    'autogroup:admin': { nodes: ['2'] },
    office: { networks: ['10.1.0.0/16', 'fd00:1::5', '192.168.0.4/30'] },
    'svc:web': { networks: ['100.100.0.1'] },
    'tag:other': { nodes: ['2', '3'] },
    'tag:unused': {},
    wider: { networks: ['10.0.0.0/7'] },
    elsewhere: { networks: ['fd00:2::/64'] },
    'autogroup:internet': { networks: ['autogroup:internet'] },
  };
  const hosts = Object.values(columns).map((some) => ({ nodes: [], networks: [], ...some }));
  const entries = Object.keys(columns).map((selector, index) => ({
    ...entry(index, index ? 'group:dev' : 'group:ops', selector, ['tcp:22']),
    dst: { selector, hosts: index },
  }));
  const row = arrange({ entries, hosts }).cells.get('group:ops');
  assert.deepEqual([...row.keys()].sort(), ['*', 'autogroup:admin', 'office', 'svc:web', 'tag:db']);
  assert.deepEqual(portsOf(row.get('*')), ['tcp:22']);
  assert.equal(row.get('*').entries.length, 1);
});
