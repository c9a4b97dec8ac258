import assert from 'node:assert/strict';
import { test } from 'node:test';
import { names, sentenceOf } from '../app/audit/sentence';

function text(action, target, fields) {
  const parts = sentenceOf({ action, target, result: 'done', changes: [], ...fields });
  return parts
    .map((part) => (part.kind ? `[${part.name ?? part.id}]` : part))
    .join('')
    .trim();
}

test('a record is a sentence with the names of its objects', () => {
  const changes = [{ object: 'node 7', field: 'name', before: '', after: 'db' }];
  assert.equal(text('node.register', 'node 7', { changes }), 'registered [db]');
  assert.equal(text('node.set_tags', 'node 7 (db), tags [tag:a]', { changes }), 'changed the tags of [db]');
  assert.equal(text('service.create', 'name svc:web'), 'created the service [svc:web]');
  assert.equal(text('user.create', '', { result: 'refused' }), 'tried to create the user');
  assert.equal(text('webhook.create', '', { result: 'refused' }), 'tried to create webhook');
  assert.equal(text('future.action', 'user 2'), 'ran future.action [2]');
});

test('the history of an object has no records of another whose ID starts alike', () => {
  assert.deepEqual(
    ['node 7', 'node 7 (db)', 'node 70', 'node 70, node 7'].map((target) => names(target, 'node 7')),
    [true, true, false, true],
  );
});
