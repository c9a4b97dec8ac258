// Questions about the risks of an action for several objects.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { callReviewed, question } from '../app/dry_run';
import { forEach } from '../app/machines/bulk';
import { deleteWithNodes } from '../app/users/deletion';

Object.defineProperty(globalThis, 'sessionStorage', { value: { getItem: () => 'key' } });

const previewOf = (codes) => ({ fingerprint: 'f', effects: { risks: codes.map((code) => ({ code, text: code })) } });

/** Answers each question of `action` with `answer`. Returns the questions, and the error of the action. */
async function answering(answer, action) {
  const [asked, outcome] = [[], {}];
  action.catch((error) => (outcome.error = error)).then(() => (outcome.isOver = true));
  while (!outcome.isOver) {
    if (question) {
      asked.push({ ...question, codes: question.preview.effects?.risks.map((risk) => risk.code).join() });
      question.answer(typeof answer === 'function' ? answer(asked.at(-1)) : answer);
    }
    await new Promise(setImmediate);
  }
  return { asked, error: outcome.error };
}

/** Suspends the users whose risks are given. The server refuses every request after one with `own_access`. */
async function suspend(risks, answer, options) {
  const changed = [];
  globalThis.fetch = async (url) => {
    const id = url.split('/').at(-2);
    if (changed.some((one) => risks[one].includes?.('own_access'))) return Response.json({}, { status: 403 });
    if (url.includes('dry-run')) return Response.json(previewOf(risks[id].call?.(null, changed) ?? risks[id]));
    changed.push(id);
    return Response.json({});
  };
  const users = Object.keys(risks).map((id) => ({ id, givenName: id }));
  return {
    changed,
    ...(await answering(answer, forEach(users, ({ id }) => [`POST /v1/user/${id}/suspend`], options)({}))),
  };
}

test('accepting one kind of risk for all does not hide another kind', async () => {
  const removed = ['expiry_removed'];
  const { asked, changed } = await suspend(
    { a: removed, b: removed, c: [...removed, 'readmitted'], d: removed },
    'all',
  );
  assert.deepEqual(
    asked.map(({ codes }) => codes),
    ['expiry_removed', 'expiry_removed,readmitted'],
  );
  assert.deepEqual(changed, ['a', 'b', 'c', 'd']);
});

test('the change that locks out the caller is the last one', async () => {
  const { asked, changed, error } = await suspend({ a: [], me: ['own_access'], b: [], c: [] }, 'yes');
  assert.deepEqual([changed, error], [['a', 'b', 'c', 'me'], undefined]);
  assert.deepEqual(
    asked.map(({ confirmation }) => confirmation),
    ['Give up my access'],
  );
});

test('declining a lockout changes nobody', async () => {
  for (const code of ['own_access', 'last_owner']) {
    const { changed, error } = await suspend({ a: [], b: [code], c: [] }, 'no');
    assert.deepEqual([changed, error.message], [[], 'the change was not applied']);
  }
});

/** Only the second suspension of these two owners has a risk. */
const OWNERS = { a: ['bystander'], b: (changed) => ['bystander', ...(changed.includes('a') ? ['last_owner'] : [])] };
const acceptAll = ({ isSeries }) => (isSeries ? 'all' : 'yes');
const confirmations = ({ asked }) => asked.map(({ confirmation }) => confirmation);

test('the question about all owners together comes first, and once', async () => {
  const options = { lockouts: [{ code: 'last_owner', text: '' }] };
  assert.deepEqual((await suspend(OWNERS, 'no', options)).changed, []);
  const outcome = await suspend(OWNERS, acceptAll, options);
  assert.deepEqual(
    [confirmations(outcome), outcome.changed],
    [
      ['Remove the last owner', 'Apply'],
      ['a', 'b'],
    ],
  );
});

test('accepting all never covers a last owner who was not foreseen', async () => {
  assert.deepEqual(confirmations(await suspend(OWNERS, acceptAll)), ['Apply', 'Remove the last owner']);
});

test('a preview that a dialog has shown still asks about a lockout', async () => {
  globalThis.fetch = async () => Response.json({});
  const undo = (code) => answering('yes', callReviewed('POST /v1/undo', { shown: previewOf([code]) }));
  assert.equal((await undo('bystander')).asked.length, 0);
  assert.equal((await undo('own_access')).asked.length, 1);
});

test('the deletion of a user asks about all its nodes before it deletes the first', async () => {
  const nodes = ['laptop', 'router'].map((id) => ({ id, givenName: id }));
  const preview = (...codes) => Response.json(previewOf(codes));
  const failure = () => Response.json({}, { status: 500 });
  for (const [suspension, router, codes] of [
    [() => preview('last_host'), () => preview('last_host'), 'last_host'],
    [preview, () => preview('takeover'), 'takeover'],
    [failure, () => preview('last_host'), 'unknown,last_host'],
    [preview, failure, 'unknown'],
  ]) {
    for (const [answer, expected] of [
      ['no', []],
      ['yes', ['laptop', 'router', '7']],
    ]) {
      const deleted = [];
      globalThis.fetch = async (url) => {
        if (url.includes('dry-run'))
          return (url.includes('suspend') ? suspension : url.includes('router') ? router : preview)();
        deleted.push(url.split('/').at(-1));
        return Response.json({});
      };
      const { asked } = await answering(answer, deleteWithNodes('7', nodes));
      assert.deepEqual([asked.map((one) => one.codes), deleted], [[codes], expected]);
    }
  }
});
