import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withEdit } from '../app/edits';
import { fieldOf, inWordsOf, problemOf } from '../app/input';

test('a required field of only spaces and commas is empty', () => {
  for (const text of ['', ' ', ' , ']) assert.match(problemOf({}, text), /cannot be empty/);
  assert.equal(problemOf({ isOptional: true }, ''), '');
});

test('a number field passes on only what the parser of the server accepts', () => {
  for (const text of ['1.5', '-1', '1e3', 'ten', '0x10', '9'.repeat(20)])
    assert.match(problemOf({ type: 'number' }, text), /^Enter a whole number/, text);
  const days = { type: 'number', min: 1, max: 365 };
  assert.deepEqual(
    ['0', '1', '365'].map((text) => problemOf(days, text)),
    ['Enter a whole number from 1 to 365.', '', ''],
  );
});

test('an error appears at the field that it names or quotes', () => {
  const [fields, values] = [[{ name: 'domain' }, { name: 'servers' }], { domain: 'a.example', servers: '10.0.0.1, x' }];
  const at = (error) => fieldOf({ status: 400, location: '', message: '', ...error }, fields, values)?.name;
  assert.equal(at({ location: 'body.domain' }), 'domain');
  assert.equal(at({ location: 'body', message: '"x" is not an address' }), 'servers');
  fields.push({ name: 'baseDomain', label: 'Base domain' });
  assert.equal(at({ message: 'the base domain overlaps another' }), 'baseDomain');
  assert.equal(at({ status: 503, message: '"x" is unavailable' }), undefined);
});

test('an error has the labels of the form, and quotes the input as it is', () => {
  const fields = [
    { name: 'node.expiry', label: 'Lifetime' },
    { name: 'value', label: 'Value' },
  ];
  assert.equal(
    inWordsOf(fields, 'invalid value "node.expiry" for node.expiry.'),
    'invalid value "node.expiry" for “Lifetime”.',
  );
});

test('an edit of a list keeps its order, and the changes of others', () => {
  assert.deepEqual(withEdit(['a', 'b'], ['a', 'b'], ['b', 'a']), ['b', 'a']);
  assert.deepEqual(withEdit(['b', 'c', 'theirs'], ['a', 'b', 'c'], ['mine', 'a', 'b']), ['mine', 'b', 'theirs']);
});
