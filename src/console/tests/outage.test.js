import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, storeKey } from '../app/api';
import { describeReach } from '../app/cluster/problems';
import { recall, remember } from '../app/last_known';
import { CLUSTER_STATUS, live, probe, read } from '../app/live';

const SESSION = { actor: 'API key a', permissions: ['all'] };
const STATUS = { members: [{ name: 'r1' }] };

const items = new Map();
const storage = {
  getItem: (name) => items.get(name) ?? null,
  setItem: (name, value) => items.set(name, value),
  removeItem: (name) => items.delete(name),
};
Object.defineProperties(globalThis, { sessionStorage: { value: storage }, localStorage: { value: storage } });

/** Reloads a tab that was signed in with the key `a`, while the server responds with `status`. */
async function reload(key, status, replicas) {
  remember('session', 'a', SESSION);
  remember('status', 'a', STATUS);
  storeKey(key, false);
  live.session = undefined;
  globalThis.fetch = async () => Response.json({ message: 'refused', replicas }, { status });
  await probe();
}

test('a reload without a quorum shows which replicas are reachable now', async () => {
  const replica = (name) => ({ name, voter: name !== 'spare', reachable: name > 'r2', local: name === 'r3' });
  await reload('a', 503, ['r1', 'r2', 'r3', 'spare'].map(replica));
  assert.equal(describeReach(live.outage.replicas), 'Replica r3 can reach 1 of 3 voters. A quorum needs 2.');
});

test('a reload during an outage keeps the last known cluster status', async () => {
  await reload('a', 503);
  assert.deepEqual([live.session, read(CLUSTER_STATUS, true).data, live.outage.status], [SESSION, STATUS, 503]);
});

test('a request that waits through a long outage backs off', async (t) => {
  let now = 0;
  const pauses = new Set();
  t.mock.method(performance, 'now', () => now);
  t.mock.method(globalThis, 'setTimeout', (resume, pause) => {
    pauses.add(pause);
    now += pause;
    resume();
  });
  globalThis.fetch = async () => Response.json({}, { status: now < 60_000 ? 503 : 200 });
  await call('POST /v1/session', { retryMs: Infinity });
  assert.deepEqual([...pauses], [300, 600, 1200, 2400, 4800, 5000]);
});

test('another key does not get the last known status', async () => {
  await reload('b', 503);
  assert.deepEqual([live.session, recall('status')], [undefined, undefined]);
});

test('a revoked key loses the last known status', async () => {
  await reload('a', 401);
  assert.deepEqual([live.session, recall('session'), recall('status')], [undefined, undefined, undefined]);
});
