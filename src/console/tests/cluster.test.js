import assert from 'node:assert/strict';
import { test } from 'node:test';
import { headlineOf, problemsOf } from '../app/cluster/problems';
import { eventsOf, periodsOf, withStatus } from '../app/cluster/timeline';

const member = (id, fields) => ({ id, name: `r${id}`, voter: true, reachable: true, appliedIndex: 9, ...fields });
const HEALTHY = {
  quorum: true,
  leader: 2,
  toleratedFailures: 1,
  committedIndex: 9,
  members: [1, 2, 3].map((id) => member(id)),
  upgrade: { phase: 'finished' },
  warnings: [],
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
    warnings: ['replica 2 (r2) counts as dead: restart it'],
  });
  assert.match(down.text, /r2 does not answer.*`hydrascale cluster replace 2`/);
  assert.equal(drained.remedy.request, 'POST /v1/cluster/replica/1/undrain');
  assert.deepEqual(others, []);
});

test('the headline says what the cluster tolerates', () => {
  const texts = [HEALTHY, { ...HEALTHY, warnings: ['a disk'] }, DEGRADED, { ...DEGRADED, quorum: false }].map(
    (it) => headlineOf(it).text,
  );
  assert.deepEqual(texts, [
    'Healthy, tolerates 1 failure',
    '1 warning, tolerates 1 failure',
    '1 replica down, tolerates no failure',
    'No quorum, accepts no changes',
  ]);
});

test('the timeline has changes and gaps, and forgets after an hour', () => {
  const looks = [
    [0, HEALTHY],
    [11, HEALTHY],
    [12, DEGRADED],
    [14, DEGRADED],
    [90, DEGRADED],
  ];
  const samples = looks.reduce((earlier, [second, status]) => withStatus(earlier, status, second * 1000), []);
  const periods = periodsOf(samples, 'r2').map(({ from, to, state }) => `${state} ${from / 1000}-${to / 1000}`);
  assert.deepEqual(periods, ['leader 0-12', 'down 12-14', 'down 90-90']);
  assert.deepEqual(
    eventsOf(samples).map((it) => it.text),
    ['r3 became the leader', 'r2 stopped answering'],
  );
  assert.equal(withStatus(samples, HEALTHY, 4000_000).length, 1);
});
