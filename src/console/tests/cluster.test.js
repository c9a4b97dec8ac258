import assert from 'node:assert/strict';
import { test } from 'node:test';
import { headlineOf, problemsOf } from '../app/cluster/problems';
import { periodsOf, trafficOf } from '../app/cluster/timeline';
import { rate } from '../app/text';

const member = (id, fields) => ({ id, name: `r${id}`, voter: true, reachable: true, appliedIndex: 9, ...fields });
const HEALTHY = {
  quorum: true,
  leader: 2,
  toleratedFailures: 1,
  committedIndex: 9,
  members: [1, 2, 3].map((id) => member(id)),
  upgrade: { phase: 'finished' },
  findings: [],
};
const DEGRADED = {
  ...HEALTHY,
  leader: 3,
  toleratedFailures: 0,
  members: [member(1, { announced: { drained: true } }), member(2, { reachable: false }), member(3)],
};

test('each problem is listed once, with a command or a request that solves it', () => {
  const [down, drained, ...others] = problemsOf({
    ...DEGRADED,
    findings: [{ code: 'replica_dead', severity: 'error', replicas: [2], problem: 'any text', remedy: '' }],
  });
  assert.match(down.text, /r2 is not responding.*`hydrascale cluster replace r2`/);
  assert.equal(drained.remedy.request, 'POST /v1/cluster/replica/1/undrain');
  assert.deepEqual(others, []);
});

test('an error comes before the warnings, and is in the headline', () => {
  const findings = [
    { code: 'config_differs', severity: 'warning', problem: 'node.expiry differs', remedy: 'send SIGHUP' },
    { code: 'store_damaged', severity: 'error', problem: 'a store is damaged', remedy: 'take a backup' },
  ];
  const texts = problemsOf({ ...HEALTHY, findings }).map((problem) => problem.text);
  assert.deepEqual(texts, ['A store is damaged. Take a backup.', 'node.expiry differs. Send SIGHUP.']);
  assert.deepEqual(headlineOf({ ...HEALTHY, findings }), { tone: 'bad', text: '1 error, tolerates 1 failure' });
});

test('without a quorum, no replacement is advised', () => {
  for (const { text } of problemsOf({ ...DEGRADED, quorum: false })) assert.doesNotMatch(text, /cluster replace/);
});

test('the headline says what the cluster tolerates', () => {
  const texts = [
    HEALTHY,
    { ...HEALTHY, findings: [{ severity: 'warning', problem: 'a disk', remedy: '' }] },
    DEGRADED,
    { ...DEGRADED, quorum: false },
  ].map((status) => headlineOf(status).text);
  assert.deepEqual(texts, [
    'Healthy, tolerates 1 failure',
    '1 warning, tolerates 1 failure',
    '1 replica down, tolerates no failures',
    'No quorum, changes are blocked',
  ]);
});

const sample = (from, to, isUp, relayedBytes) => ({
  from: new Date(from * 1000).toISOString(),
  to: new Date(to * 1000).toISOString(),
  replicas: [1, 2].map((id) => ({ id, reachable: isUp, leader: isUp && id === 2, relayedBytes })),
});
const HISTORY = {
  samples: [sample(0, 30, true, 200), sample(30, 31, true, 110), sample(31, 40, false, 0), sample(90, 90, false, 0)],
};
const texts = (steps) => steps.map(({ from, to, value }) => `${value} ${from / 1000}-${to / 1000}`);

test('equal states are joined, but not over a gap', () => {
  assert.deepEqual(texts(periodsOf(HISTORY, 2)), ['leader 0-31', 'down 31-40', 'down 90-90']);
});

test('a short sample causes no peak of the traffic', () => {
  assert.deepEqual(texts(trafficOf(HISTORY, 2)), ['10 0-31', '0 31-40', '0 90-90']);
  assert.equal(trafficOf(HISTORY)[0].value, 20);
  assert.deepEqual([0.2, 999, 1234567].map(rate), ['0 B/s', '1 kB/s', '1.2 MB/s']);
});
