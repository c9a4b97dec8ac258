// What a session may do, and what a failed probe means.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { storeKey } from '../app/api';
import { can, live, probe, read } from '../app/live';
import { setParameters } from '../app/route';

const items = new Map();
const storage = {
  getItem: (name) => items.get(name) ?? null,
  setItem: (name, value) => items.set(name, value),
  removeItem: (name) => items.delete(name),
};
Object.defineProperties(globalThis, { sessionStorage: { value: storage }, localStorage: { value: storage } });
storeKey('a', false);

async function probeAnswers(status, session = {}) {
  globalThis.fetch = async () => Response.json({ actor: 'a', permissions: [], message: 'no', ...session }, { status });
  await probe();
}

test('a refusal is not an outage', async () => {
  for (const status of [401, 403, 404, 429, 500, 502, 503]) {
    await probeAnswers(200);
    await probeAnswers(status);
    const isRefusal = status < 429;
    assert.deepEqual([!!live.refusal, !!live.outage], [isRefusal, !isRefusal], `${status}`);
  }
});

test('a session in a suspended or deleted tailnet can only read', async () => {
  for (const tailnetState of ['suspended', 'deleted']) {
    await probeAnswers(200, { tailnet: 'acme', tailnetState, permissions: ['all'], grantableRoles: ['member'] });
    assert.deepEqual([can('dns:read'), can('dns'), can('all'), live.session.grantableRoles], [true, false, false, []]);
  }
});

test('a member who is restored reads again what was refused', async () => {
  await probeAnswers(200, { isPerson: false });
  globalThis.fetch = async () => Response.json({}, { status: 403 });
  while (!read('/v1/me/node').error) await new Promise(setImmediate);
  await probeAnswers(200, { isPerson: true });
  assert.equal(read('/v1/me/node').error, undefined);
});

test('a search stays on the page below a list', () => {
  globalThis.location = { hash: '#/nodes/deleted' };
  globalThis.history = { replaceState: (_state, _title, hash) => (location.hash = hash) };
  setParameters({ q: 'l' });
  assert.equal(location.hash, '#/nodes/deleted?q=l');
});
