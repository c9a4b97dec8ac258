import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bodyOf, textsOf } from '../app/dns/profile_form';

const settings = {
  priority: 7,
  nameservers: [{ address: '9.9.9.9', useWithExitNode: true }, { address: '1.1.1.1' }],
  splitDNS: { 'corp.example': [{ address: '10.0.0.53', useWithExitNode: true }], 'local.example': [] },
  searchPaths: ['a.example', 'b.example'],
};

test('saving the form of a DNS profile loses nothing that it does not show', () => {
  assert.deepEqual(bodyOf(textsOf(settings), settings), settings);
});

test('two lines for one split domain add up', () => {
  const { splitDNS } = bodyOf({ ...textsOf(settings), splitDNS: 'a.example 10.0.0.1\r\n\n a.example, 10.0.0.2' });
  assert.deepEqual(splitDNS, { 'a.example': [{ address: '10.0.0.1' }, { address: '10.0.0.2' }] });
});
