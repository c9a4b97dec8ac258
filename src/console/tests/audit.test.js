import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { actorIn, actorName, distinctActors } from '../app/audit/actor_names';
import { fieldName, fieldValue } from '../app/audit/fields';
import { ACTIONS, actorOf, personOf, sentenceOf } from '../app/audit/sentence';
import { readableTarget } from '../app/audit/target';
import { withLocalTimes } from '../app/text';
import { isUndoable } from '../app/undo/undoable';

const GOLDEN = 'tests/audit_sentences.txt';

/** Actions, their target when they succeed, and their target when they are refused. The first match counts. */
const TARGETS = [
  [/^access\.expire/, 'user 2 (ann): request 4 for group:db'],
  [/^access\.(grant|request)/, 'user 2 (ann), group:db for 2 hours: incident', ''],
  [/^access\./, 'user 2 (ann), group:db for 2 hours: incident', 'access 2'],
  [/^access_group/, 'name group:db'],
  [/^admin/, 'console'],
  [/^apikey\.delete/, 'API key 0a1b', 'prefix 0a1b'],
  [/^(apikey|session\.create)/, 'API key 0a1b', ''],
  [/^audit\.trim/, '20 records'],
  [/^audit\.undo/, 'record 12', ''],
  [/^auth\.(approve|reject)/, 'login from node 7 to node 8', ''],
  [/^cli_login/, 'host 192.0.2.1 (desk)'],
  [/^client/, 'client k1'],
  [/^(config|replica)/, 'replica 2'],
  [/^credential/, 'API key 0a1b', 'entity api-key:3'],
  [/^dns\..*profile/, 'target group:ops'],
  [/^dns\.create/, 'name db.example.org, value 192.0.2.1', ''],
  [/^dns\.delete/, 'name db.example.org'],
  [/^dns\.update_split/, '{"a.example":["10.0.0.1","10.0.0.2"],"b.example":[]}'],
  [/^dns\.set$/, 'nameservers ["1.1.1.1"]'],
  [/^settings\.update/, '{"node.expiry":"0","device_approval":true}'],
  [/^grace/, '1 users', ''],
  [/^join_token\.revoke/, 'join_token 5'],
  [/^(key|preauthkey)\.create/, 'pre-auth key 0a1b, user 2, reusable', ''],
  [/^key/, 'key k1'],
  [/^lock/, 'Tailnet Lock'],
  [/^log_stream/, 'log stream siem'],
  [/^node\.login/, 'node 7 (db)', 'new device, pre-auth key 3'],
  [/^node\.move/, 'node 7 (db), to user 2', 'node 9'],
  [/^node\.prune/, 'not seen for 90d', ''],
  [/^node\.register/, 'node 7', ''],
  [/^node\.rename/, 'node 7 (db), name web', 'node 9, name web'],
  [/^node\.undelete/, '3 nodes', ''],
  [/^node/, 'node 7 (db)', 'node 9'],
  [/^policy/, 'policy 3', ''],
  [/^preauthkey/, 'preauthkey 3', ''],
  [/^recording/, 'recording 3f9a1c2b7d4e5f60.2'],
  [/^reservation/, 'host:web', ''],
  [/^review\.start/, 'review Production', ''],
  [/^review\.decide/, 'review 1 (Production), keep 2 items'],
  [/^review/, 'review 1 (Production)'],
  [/^scim\.group/, 'group ops (1 added, 0 removed) +ann'],
  [/^scim\.user/, 'user ann'],
  [/^service\..*approval/, 'name svc:web, node 7 (db)'],
  [/^service\.create/, 'name svc:web', ''],
  [/^service/, 'name svc:web'],
  [/^ssh\.archive/, 'recording 3f9a1c2b7d4e5f60, SHA-256 0a1b, ann on node 7 (db) as root'],
  [/^ssh\.check/, 'root@db from laptop'],
  [/^ssh\.record/, 'node 7 as root'],
  [/^tailnet\.(export|import)/, ''],
  [/^tailnet\.create/, 'tailnet acme', ''],
  [/^tailnet\.release_name/, 'tailnet name acme'],
  [/^tailnet\.restore/, 'tailnet acme, as of 2026-01-01T00:00:00Z', 'name acme'],
  [/^tailnet/, 'tailnet 2 (acme)', 'name acme'],
  [/^user\.(create|undelete)/, 'user 2 (ann)', ''],
  [/^user\.link/, '3 users to https://id.example', ''],
  [/^user\.set_role/, 'user 2 (ann), role admin', 'user 9, role admin'],
  [/^user/, 'user 2 (ann)', 'user 9'],
  [/^webhook\.create/, 'webhook for https://hooks.example', ''],
  [/^webhook/, 'webhook 1'],
  [/./, ''],
];

function text(action, target, fields) {
  const parts = sentenceOf({ action, target, result: 'done', changes: [], ...fields });
  const name = ({ kind, id, name }) => name ?? (kind === 'service' ? id : `${kind} ${id}`);
  return parts.map((part) => (part.kind ? `[${name(part)}]` : part)).join('');
}

test('a record is a sentence with the names of its objects', () => {
  const changes = [{ object: 'node 7', field: 'name', before: '', after: 'db' }];
  assert.equal(text('node.register', 'node 7', { changes }), 'registered [db]');
  assert.equal(text('node.set_tags', 'node 7 (db), tags [tag:a]', { changes }), 'changed the tags of [db]');
  assert.equal(text('future.action', 'user 2'), 'called future.action ([user 2])');
});

test('each action has a proofread sentence, both when it succeeds and when it is refused', () => {
  const lines = Object.keys(ACTIONS)
    .sort()
    .map((action) => {
      const [, done, refused = done] = TARGETS.find(([pattern]) => pattern.test(action));
      const line = `${action}: ${text(action, done)} / ${text(action, refused, { result: 'refused' })}\n`;
      // A time depends on the language and the time zone of this computer.
      return line.replace(withLocalTimes('2026-01-01T00:00:00Z'), 'LOCAL TIME');
    });
  if (process.env.UPDATE_GOLDENS) writeFileSync(GOLDEN, lines.join(''));
  assert.equal(lines.join(''), readFileSync(GOLDEN, 'utf8'));
});

test('undo is not offered for permanent, old or provisioned changes', () => {
  const record = { action: 'user.delete', actor: 'local socket', result: 'done', chain: 'changes', time: '2026-01-09' };
  const isOffered = (fields) => isUndoable({ ...record, ...fields }, Date.parse('2026-01-10'));
  assert.ok(isOffered({}));
  for (const action of ['apikey.create', 'node.delete_stolen', 'user.suspend', 'access.approve', 'replica.drain'])
    assert.ok(!isOffered({ action }), action);
  assert.ok(!isOffered({ time: '2026-01-02' }));
  assert.ok(!isOffered({ actor: 'scim:default' }));
});

test('stored numbers and empty lists are not shown raw', () => {
  const shown = ([field, value]) => `${fieldName(field)} ${fieldValue(field, value)}`;
  assert.deepEqual(
    [
      ['longest access in ms', '28800000'],
      ['quota stored_bytes', '1048576'],
      ['name', '1234'],
    ].map(shown),
    ['longest access 8 hours', 'quota stored bytes 1 MiB', 'name 1234'],
  );
  const target = (text) => readableTarget({ action: 'user.offboard', target: `user 2 (ann), ${text}`, changes: [] });
  assert.equal(target('end [], hand over []'), 'user 2 (ann)');
  assert.equal(target('end [all], hand over []'), 'user 2 (ann), revoke all');
});

test('the actor of each sign-in is the person', () => {
  for (const recorded of ['API key 0a1b of user 2 (ann)', 'user 2 (ann)'])
    assert.deepEqual(personOf(recorded), { actor: 'user:2', name: 'ann' });
  assert.equal(personOf('operator: API key 0a1b of user 2 (ann)').actor, 'operator: API key 0a1b of user 2 (ann)');
});

test('the person behind sudo is named first, and is not taken for a user of the tailnet', () => {
  assert.deepEqual(actorOf({ actor: 'local socket, uid 0, login ann' }), ['ann (local socket, uid 0)']);
  assert.deepEqual(actorOf({ actor: 'local socket, uid 0' }), ['local socket, uid 0']);
});

test('a target shows no JSON, and does not repeat the changes', () => {
  const split = '{"a.example":["10.0.0.1"],"b.example":null}';
  assert.equal(text('dns.update_split', split), 'changed split DNS (a.example: 10.0.0.1; b.example: none)');
  assert.equal(text('dns.update_split', split, { changes: [{}] }), 'changed split DNS');
  assert.doesNotMatch(text('dns.update_split', '{"a.example":["10.0.0.1"],"b.ex...'), /[{["]/);
  assert.equal(text('grace.end', '1 users'), 'ended the grace period of 1 user');
  assert.equal(text('grace.end', '21 users'), 'ended the grace period of 21 users');
});

test('times, switches and limits of zero are shown in words', () => {
  for (const [field, value, expected] of [
    ['node expiry in ms', '0', 'node expiry never'],
    ['max_lifetime.api_key', '0s', 'max lifetime API key no limit'],
    ['max_lifetime.api_key', '36h', 'max lifetime API key 1 day 12 hours'],
    ['authorized', 'false', 'approved no'],
    ['MagicDNS', 'true', 'MagicDNS on'],
    ['DNS priority for group:ops', '0', 'DNS priority for group:ops 0'],
    ['name', 'true', 'name true'],
    ['attribute custom:a', 'true', 'attribute custom:a true'],
  ])
    assert.equal(`${fieldName(field)} ${fieldValue(field, value)}`, expected);
  for (const [field, value] of [
    ['expiry', ''],
    ['request 2 for group:db', 'active until '],
  ])
    assert.doesNotMatch(fieldValue(field, `${value}2027-04-08T16:28:54.176Z`), /\dT\d/);
});

test('an account without a name has no empty parentheses', () => {
  assert.equal(personOf('user 6 ()').name, 'user 6');
  assert.deepEqual(actorOf({ actor: 'a|1 ()' }), ['a|1']);
  const changes = [{ object: 'user 6', field: 'display name', before: 'Ann A', after: '' }];
  assert.equal(text('user.delete', 'user 6 ()', { changes }), 'deleted the user [Ann A]');
});

test('the list of actors names each person once, and not by an ID', () => {
  const ann = { actor: 'user:8', description: 'ann ann@example.com' };
  const others = ['Ann@Example.com', 'bob@example.com', 'Bob@example.com'].map((actor) => ({ actor, description: '' }));
  const names = distinctActors([ann, ...others]).map(actorName);
  assert.deepEqual(names, ['ann ann@example.com, user 8', 'bob@example.com']);
  assert.deepEqual(names.map(actorIn), ['user:8', 'bob@example.com']);
});
