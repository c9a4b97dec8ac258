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
  const { sources, destinations, cells } = arrange(ENTRIES);
  assert.deepEqual([sources, destinations], [['group:dev', 'tag:ci'], ['tag:db']]);
  assert.deepEqual(portsOf(cells.get('group:dev').get('tag:db')), ['tcp:5432', 'ssh']);
});

test('a rule for everything appears in the column of a tag', () => {
  const { cells } = arrange([...ENTRIES, entry(3, 'group:ops', '*', ['tcp:22'])]);
  assert.deepEqual(portsOf(cells.get('group:ops').get('tag:db')), ['tcp:22']);
});
