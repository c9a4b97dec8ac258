import assert from 'node:assert/strict';
import { test } from 'node:test';
import { editedResolvers, findDomain } from '../app/dns/lists';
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

test('a domain is found in any case, and with a dot at its end', () => {
  assert.equal(findDomain(['a.example', 'corp.example.com'], 'Corp.Example.com.'), 'corp.example.com');
  assert.equal(findDomain(['corp.example.com'], 'example.com'), undefined);
});

test('a name server keeps its option for exit nodes if it is moved or corrected', () => {
  const [first, second] = settings.nameservers;
  const edit = (...after) => editedResolvers([first, second], ['9.9.9.9', '1.1.1.1'], after);
  assert.deepEqual(edit('1.1.1.1', '9.9.9.9'), [second, first]);
  assert.deepEqual(edit('9.9.9.10', '1.1.1.1'), [{ ...first, address: '9.9.9.10' }, second]);
  assert.deepEqual(edit('1.1.1.1'), [second]);
});
