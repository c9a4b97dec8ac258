import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatClaims, parseClaims } from '../app/keys/claims';
import { serveCommand } from '../app/services/command';
import { endpointOf } from '../app/settings/webhook_name';

test('rules for claims are lines of text', () => {
  assert.deepEqual(formatClaims(parseClaims(' owner_id = 12\r\n\nref=a=b\n')), ['owner_id=12', 'ref=a=b']);
  assert.match(parseClaims('owner_id'), /NAME=PATTERN/);
  assert.match(parseClaims('a=1\na=2'), /two rules/);
});

test('webhooks on one host differ, and show no secret of their URL', () => {
  const urls = ['https://a.example', 'https://a.example/ops', 'https://me:secret@a.example/T1/secret-1234?key=secret'];
  assert.deepEqual(urls.map(endpointOf), ['a.example', 'a.example/ops', 'a.example/…1234']);
});

test('the command of a service asks for a certificate only if nodes get one', () => {
  const flags = (hasCertificates) => serveCommand('svc:a', ['tcp:80', 'tcp:443'], hasCertificates).match(/--\w+=\d+/g);
  assert.deepEqual(flags(true), ['--http=80', '--https=443']);
  assert.deepEqual(flags(false), ['--http=80', '--tcp=443']);
});
