// Tests of reading and editing the text of a policy.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ownersNote } from '../app/policy/access';
import { testOf } from '../app/policy/answer';
import { movedLine } from '../app/policy/diff';
import { offsetOf } from '../app/policy/findings';
import {
  addEntry,
  find,
  format,
  isYaml,
  parse,
  remove,
  setStrings,
  strings,
  withLineFeeds,
} from '../app/policy/hujson';
import { namesAt } from '../app/policy/names';
import { summarize } from '../app/policy/summary';
import { correction } from '../app/policy/spelling';

const POLICY = `{
  // Teams.
  "Groups": {
    "group:dev": [
      "alice@", // lead
      "bob@"
    ],
  },
  "tagOwners": {"tag:db": []},
  "grants": [
    // Database.
    {"src": ["group:dev"], "dst": ["tag:db"], "ip": ["5432"], "via": ["tag:db"]},
    {"src": ["*"], "dst": ["*"], "ip": ["53"]}, // DNS
    // More to come.
  ],
}
`;

test('a new entry follows the layout of its section', () => {
  const add = (text) => addEntry(text, 'tests', { value: { src: 'a@' } });
  const cases = [
    ['{}', '{\n  "tests": [\n    {"src": "a@"},\n  ],\n}'],
    ['{"tests": [1]}', '{"tests": [1, {"src": "a@"}]}'],
    ['{"tests": [1,]}', '{"tests": [1, {"src": "a@"},]}'],
    ['{\n\t"Tests": null\n}', '{\n\t"Tests": [\n\t\t{"src": "a@"},\n\t]\n}'],
    ['{"tests": [\n    1 // one\n]}', '{"tests": [\n    1, // one\n    {"src": "a@"}\n]}'],
  ];
  for (const [before, after] of cases) assert.equal(add(before), after);
  assert.equal(
    addEntry(POLICY, 'grants', { value: {}, comment: 'New.' }),
    POLICY.replace('come.\n', 'come.\n    // New.\n    {},\n'),
  );
});

test('an edit keeps the comments and fields that it is not about', () => {
  assert.equal(setStrings(POLICY, ['groups', 'group:dev'], ['alice@', 'carol@']), POLICY.replace('"bob@"', '"carol@"'));
  assert.equal(setStrings(POLICY, ['grants', 0, 'ip'], ['1', '2']), POLICY.replace('"5432"', '"1", "2"'));
  assert.equal(setStrings(POLICY, ['grants', 0, 'src'], ['group:dev']), POLICY);
  assert.equal(remove(POLICY, ['grants', 1]), POLICY.replace(/.*DNS\n/, ''));
  assert.equal(remove(POLICY, ['tagOwners', 'tag:db']), POLICY.replace('"tag:db": []', ''));
});

test('a list in any layout becomes any other list', () => {
  const gaps = ['', ' ', '\n', ' /* , ] */ ', ' // , ]\n  '];
  const subsets = ['', 'a', 'b', 'ab', 'c', 'ac', 'bcd'].map((letters) => [...letters]);
  for (const [x, y, z] of gaps.flatMap((x) => gaps.flatMap((y) => gaps.map((z) => [x, y, z]))))
    for (const end of ['', ','])
      for (const values of subsets) {
        const text = setStrings(`{"l": [${x}"a"${y},${z}"b"${y}${end}${x}]}`, ['l'], values);
        const { root, isWellFormed } = parse(text);
        assert.deepEqual([isWellFormed, strings(find(root, 'l'))], [true, values], text);
      }
});

test('the summary has the lines and comments of groups and rules', () => {
  const { groups, rules } = summarize(POLICY);
  assert.deepEqual(groups, [{ name: 'group:dev', members: ['alice@', 'bob@'], line: 4, comment: '' }]);
  assert.deepEqual(
    rules.map(({ line, comment }) => `${line} ${comment}`),
    ['12 Database.', '13 DNS'],
  );
});

test('only a policy with an entry in a section of tests has tests', () => {
  const without = [POLICY, '{"tests": []}', '{} // "tests": [{}]', 'tests: []\nacls:\n- a'];
  const withTests = ['{"Tests": [{}]}', '{"sshTests": [{}]}', '---\ntests:\n  # One.\n  - src: a'];
  const hasTests = (text) => summarize(text).hasTests;
  assert.deepEqual([...without, ...withTests].filter(hasTests), withTests);
  assert.deepEqual(['# a\n\nacls:\n', '---', '// a: b\n{}', POLICY].map(isYaml), [true, true, false, false]);
});

test('names are offered where they can stand', () => {
  const directory = { users: [{ label: 'alice@' }], groups: [], services: [{ label: 'svc:shop' }] };
  const wanted = ['group:dev', 'tag:db', 'alice@', 'svc:shop', 'autogroup:self'];
  const at = (...path) => wanted.filter((name) => namesAt(path, POLICY, directory).some(({ label }) => label === name));
  assert.deepEqual(at('grants', 0, 'dst', 0), wanted);
  assert.deepEqual(at('grants', 0, 'src', 0), wanted.slice(0, 3));
  assert.deepEqual(at('groups', 'group:dev', 0), ['alice@']);
});

test('a misspelt name is corrected to the closest known one', () => {
  const correct = (name) => {
    const finding = { line: 12, column: 14, message: `not found: "${name}"` };
    return correction(POLICY.replace('["group:dev"]', `["${name}"]`), finding, { users: [], groups: [], services: [] });
  };
  assert.deepEqual(correct('group:dve'), { name: 'group:dev', text: POLICY });
  assert.equal(correct('group:sales'), undefined);
});

test('places are found after wide characters and in a changed text', () => {
  assert.equal(offsetOf('a\n😀 "b"', { line: 2, column: 3 }), 5);
  const moved = [1, 2, 3, 4].map((line) => movedLine([...'abcd'], [...'xyabzd'], line));
  assert.deepEqual(moved, [3, 4, 5, 6]);
});

test('an answer becomes a test with names that a policy knows', () => {
  const end = (name) => ({ name, user: 'alice', ipAddresses: ['100.64.0.2'] });
  const answers = [{ pairs: [{ src: end('laptop'), dst: end('db') }] }];
  const answer = { src: 'alice', dst: 'db', port: 22, verdict: 'denied', unjudgedPairs: 0, answers };
  assert.equal(format(testOf(answer, '').value), '{"src": "alice@", "deny": ["100.64.0.2:22"]}');
  assert.ok(testOf({ ...answer, verdict: 'blocked' }, '').value.accept);
  assert.equal(testOf({ ...answer, verdict: 'mixed' }, ''), undefined);
  assert.equal(testOf({ ...answer, port: null }, ''), undefined);
});

test('nodes of the same user are excepted only if there are any', () => {
  const machines = [[], [], ['tag:db']].map((tags, id) => ({ id: `${id}`, tags, user: { name: 'alice' } }));
  const list = { hosts: machines.map(({ id }) => ({ nodes: [id] })) };
  const end = (hosts) => ({ selector: '*', hosts });
  const note = (dst) => ownersNote(list, { owners: 'other', src: end(0), dst: end(dst) }, machines);
  assert.deepEqual([1, 2].map(note), ['except nodes of the same user', '']);
});

test('the comment of a removed grant does not pass to the next one', () => {
  const text = '{"grants": [\n  // Until March.\n  {"src": ["a@"]},\n  {"src": ["b@"]},\n]}';
  assert.equal(remove(text, ['grants', 0]), '{"grants": [\n  {"src": ["b@"]},\n]}');
});

test('a carriage return in a comment neither activates nor hides a rule', () => {
  const rule = '{"src": ["*"], "dst": ["*"], "ip": ["*"]},';
  const rulesIn = (grants) => summarize(withLineFeeds(`{"grants": [\r\n${grants}\r\n]}`)).rules.length;
  assert.equal(rulesIn(`// old:\r${rule}`), 0);
  assert.equal(rulesIn(`// note\r/*\n${rule}\n// */`), 1);
  assert.equal(withLineFeeds('# YAML\racls: []\nssh: []'), '# YAML\nacls: []\nssh: []');
});
