// Tests of the matrix of access.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { arrange, linksOf, portsOf, select } from '../app/network/cells';

const entry = (line, src, dst, services) => ({
  ...{ line, services, owners: 'any', postures: [] },
  ...{ src: { selector: src, hosts: 0 }, dst: { selector: dst, hosts: 1 } },
});
const LIST = {
  entries: [
    entry(1, 'group:dev', 'tag:db', ['tcp:5432']),
    entry(2, 'tag:ci, group:dev', 'tag:db', ['ssh:root', 'ssh:git']),
  ],
  hosts: [{ nodes: ['1'] }, { nodes: ['2'] }],
  complete: true,
};
const RULES = [{ line: 1, src: ['group:dev', 'group:new'], targets: [{ dst: 'tag:db', services: ['tcp:5432'] }] }];
const LINKS = linksOf(LIST, RULES);

test('a port that needs a posture is not shown as plain access', () => {
  const guarded = { ...entry(2, 'a@', 'b@', ['tcp:22', 'tcp:5432']), postures: ['posture:linux'] };
  const links = linksOf({ ...LIST, entries: [entry(1, 'a@', 'b@', ['tcp:22']), guarded] }, []);
  assert.deepEqual(portsOf({ links }), ['tcp:22', 'tcp:5432 (posture)']);
});

test('each selector appears once, also if it has no nodes', () => {
  const { sources, destinations, cells } = arrange(LINKS);
  assert.deepEqual([sources, destinations], [['group:dev', 'group:new', 'tag:ci'], ['tag:db']]);
  assert.deepEqual(portsOf(cells.get('group:dev').get('tag:db')), ['tcp:5432', 'ssh']);
  assert.deepEqual(
    LINKS.filter((link) => !link.entry).map((link) => link.src),
    ['group:new'],
  );
});

test('links are selected by a part of a name and by port', () => {
  const sources = (name, port) => select(LINKS, LIST, [], name, port).map((link) => link.src);
  assert.deepEqual(sources('new', ''), ['group:new']);
  assert.deepEqual(sources('', '22'), ['tag:ci', 'group:dev']);
  assert.deepEqual(sources('tag:db', '5432'), ['group:dev', 'group:new']);
});

test('a rule for everything appears in the column of a tag', () => {
  const links = linksOf({ ...LIST, entries: [...LIST.entries, entry(3, 'group:ops', '*', ['tcp:22'])] }, []);
  assert.deepEqual(portsOf(arrange(links).cells.get('group:ops').get('tag:db')), ['tcp:22']);
});

test('the filter for one node leaves out the other tags of its SSH rule', () => {
  const list = { ...LIST, entries: [entry(1, 'group:dev', 'tag:db, tag:web', ['ssh:root'])] };
  const node = { id: '2', givenName: 'db', ipAddresses: [], tags: ['tag:db'] };
  assert.deepEqual(
    select(linksOf(list, []), list, [node], 'db', '').map((link) => link.dst),
    ['tag:db'],
  );
});
