import assert from 'node:assert/strict';
import { test } from 'node:test';
import { dayOf, expiryChoices, expiryRequest } from '../app/machines/expiry';
import { inDays } from '../app/text';

const [never, soon, expired] = [null, inDays(10), inDays(-3)].map((expiry) => ({ id: '1', expiry }));
const daysUntil = ([, { expiry }]) => Math.round((Date.parse(expiry) - Date.now()) / 86_400_000);

test('an extension starts at the expiry, or now if that has passed', () => {
  assert.deepEqual(
    [soon, expired].map((node) => daysUntil(expiryRequest(node, '30'))),
    [40, 30],
  );
  assert.equal(expiryRequest(never, '30'), undefined);
});

test('a key lasts through the chosen date, which must not have passed', () => {
  const day = dayOf(inDays(20));
  const [, { expiry }] = expiryRequest(never, 'date', day);
  assert.deepEqual([dayOf(expiry), new Date(expiry).getHours()], [day, 23]);
  assert.throws(() => expiryRequest(soon, 'date', dayOf(inDays(-2))), /has passed/);
  assert.throws(() => expiryRequest(soon, 'date', ''), { message: /complete date/, location: 'body.day' });
});

test('only the current state of a node is a choice that changes nothing', () => {
  for (const [node, current] of [
    [never, 'disable'],
    [soon, 'date'],
    [expired, 'now'],
  ]) {
    const idle = expiryChoices([node]).filter(([choice]) => !expiryRequest(node, choice, dayOf(soon.expiry)));
    assert.deepEqual(
      idle.map(([choice]) => choice),
      [current],
    );
  }
});
