import assert from 'node:assert/strict';
import { test } from 'node:test';
import { periodQuery } from '../app/access/period_fields';
import { lastDays } from '../app/access/periods';
import { usageColumn, usageCsv, usageKey, usageText } from '../app/access/usage';
import { CSV_COLUMNS, portOf } from '../app/archive/connection_rows';
import { includesScope, linkCommand } from '../app/link_command';
import { cleanCast } from '../app/player/cast';

const cast = (...lines) => cleanCast(lines.map((line) => (line.trim ? line : JSON.stringify(line))).join('\n'));
const HEADER = { version: 2, width: 100, height: 30 };

test('a recording keeps only a usable size from its header', () => {
  for (const [header, width, height] of [
    [{ ...HEADER, theme: { fg: 'url(x)' }, idle_time_limit: 0 }, 100, 30],
    [{ version: 3, width: 1e9, height: 1e9 }, 512, 256],
    [{ width: 0, height: 0 }, 80, 24],
    [{ width: '100', height: -1.5 }, 80, 24],
    ['null', 80, 24],
    ['', 80, 24],
  ])
    assert.deepEqual(cast(header), [{ version: 2, width, height }, [0, 'o', '']]);
});

test('the times of a recording start at 0 and never go back, and damaged lines are skipped', () => {
  const lines = [[900, 'o', 'a'], [901, 'o', 'b'], [-5, 'o', 'c'], '[1e999,"o","d"]', [1e300, 'o', 'e'], '[2,"o","to'];
  assert.deepEqual(cast(HEADER, ...lines).slice(2), [
    [0, 'o', 'a'],
    [1, 'o', 'b'],
    [1, 'o', 'c'],
    [3601, 'o', 'e'],
  ]);
});

test('a recording has only output and bounded sizes', () => {
  const events = ['m:marker', 'i:typed', 'r:0x0', 'r:5', 'r:9999x5', 'o:x\x1b[65535b'].map((one) => [
    0,
    ...one.split(':'),
  ]);
  assert.deepEqual(cast(HEADER, ...events, [0, 'o', {}]).slice(2), [
    [0, 'r', '512x5'],
    [0, 'o', 'x\x1b[100b'],
  ]);
  assert.equal(cast({ width: 0, height: 0 }, [0, 'o', 'a\nb']).at(-1)[2], 'a\x18\r\nb');
});

test('access is called unused only if that is certain', () => {
  const at = '2027-01-01T00:00:00Z';
  const usages = [{ unusedSince: at }, { lastUsed: at, unusedSince: at }, { lastUsed: at, unusedSince: null }, {}];
  const rows = [...usages.map((usage) => ({ usage })), {}];
  assert.deepEqual(
    rows.map((row) => usageText(row, String)),
    [`unused since ${at}`, at, `${at} or later`, 'unknown', ''],
  );
  assert.ok(usageKey(rows[0]) < usageKey(rows[1]) && usageKey(rows[1]) < usageKey(rows[3]));
  assert.deepEqual(
    [usageCsv([{}]), usageColumn([{ usage: null }]), Object.keys(usageCsv(rows))],
    [{}, {}, ['Last use']],
  );
});

test('traffic of a peer has no port and no count', () => {
  const row = { perPeer: true, protocol: '', port: null, connections: 0 };
  assert.deepEqual(
    [portOf(row), CSV_COLUMNS.Connections(row), CSV_COLUMNS['Per peer'](row)],
    ['All traffic', '', 'yes'],
  );
  assert.deepEqual(
    [portOf({ protocol: 'icmp', port: null }), portOf({ protocol: 'tcp', port: 22 })],
    ['icmp', 'tcp:22'],
  );
});

test('a period from a link may be invalid', () => {
  const presets = { 'Any time': () => ({}), Day: lastDays(1) };
  const query = (values) => decodeURIComponent(periodQuery(values, presets, new Date('2027-01-02T00:00:00Z')));
  assert.equal(query({ period: 'Day', user: 'ann', from: '' }), 'user=ann&since=2027-01-01T00:00:00.000Z');
  assert.equal(query({ period: 'constructor' }), '');
  assert.equal(query({ period: 'Choose dates', since: 'x', until: '' }), '');
  assert.throws(() => query({ period: 'Choose dates', since: '2027-01-02', until: '2027-01-01' }), /last day/);
});

test('the scope all does not include recordings', () => {
  assert.ok(!includesScope(['all'], 'recordings:read') && includesScope(['cluster:secrets'], 'recordings:read'));
  assert.match(linkCommand(['all', 'recordings:read']), / all,recordings:read$/);
});
