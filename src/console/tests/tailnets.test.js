import assert from 'node:assert/strict';
import { test } from 'node:test';
import { editedQuotas, quotaFields, withQuotaLabels } from '../app/cluster/quotas';
import { linkCommand } from '../app/link_command';

test('the command for a link has each needed scope once, and the tailnet', () => {
  const start = 'sudo hydrascale apikeys link --scope';
  assert.equal(linkCommand(['all', 'cluster:secrets', 'users:read']), `${start} all,cluster:secrets`);
  assert.equal(linkCommand(['all', 'tailnets:read', 'tailnets']), `${start} all,tailnets`);
  assert.equal(linkCommand(['dns:read', 'dns', 'users:read'], 'acme'), `${start} dns,users:read --tailnet acme`);
});

test('quotas have labels and units, and only an edited one is sent', () => {
  const fields = quotaFields({ relayed_bytes_per_second: 12_500_000, nodes: 50, new_things: 3 });
  assert.deepEqual(
    fields.map(({ label, value }) => `${label}: ${value}`),
    ['Nodes: 50', 'Relayed traffic, in MB/s: 12.5', 'New things: 3'],
  );
  assert.ok(fields[1].check('-1') && !fields[1].check('0.5'));
  const values = { nodes: '50', relayed_bytes_per_second: '0.5' };
  assert.deepEqual(editedQuotas(values, new Set(['relayed_bytes_per_second'])), { relayed_bytes_per_second: 500_000 });
  assert.equal(withQuotaLabels('its stored_bytes quota is 100'), 'its stored data quota is 100');
});
