import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fromForm, toForm } from '../app/settings/sso_form';

test('the form keeps group names, and the roles of the same issuer, and leaves out the secret', () => {
  const stored = { issuer: 'https://id', allowed_groups: ['cn=VPN users,o=a', 'ops'], roles: { admin: ['ops'] } };
  const values = { ...toForm(stored), clientSecret: 'hush' };
  const settings = fromForm(stored, values);
  assert.deepEqual(settings.allowed_groups, stored.allowed_groups);
  assert.deepEqual(settings.roles, stored.roles);
  assert.ok(!JSON.stringify(settings).includes('hush'));
  assert.equal(fromForm(stored, { ...values, issuer: 'https://other' }).roles, undefined);
});

test('the form shows that a stored provider allows every account', () => {
  const stored = [{}, { issuer: 'https://id' }, { issuer: 'https://id', allowed_domains: ['example.com'] }];
  assert.deepEqual(
    stored.map((settings) => !!toForm(settings).allowAll),
    [false, true, false],
  );
});
