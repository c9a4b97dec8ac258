// Fixed responses about connections and sessions, for the pages of a tailnet without agents or recorders.
const HOUR_MS = 3_600_000;

const ago = (hours) => new Date(Date.now() - hours * HOUR_MS).toISOString();
const party = (nodeId, node, userId, user, tags = []) => ({ nodeId, node, userId, user, tags });

const LAPTOP = party('1', 'ada-lovelace-laptop', '2', 'ada.lovelace');
const BUILDER = party('', 'ci-7', '', '', ['tag:ci']);
const GATEWAY = party('302', 'gateway', '', '', ['tag:router']);
const WEB = party('301', 'web', '', '', ['tag:prod-web']);

function recordings() {
  const recording = (id, source, hours, more) => ({
    id,
    part: 1,
    source,
    server: GATEWAY,
    localUser: 'root',
    container: '',
    command: '',
    recorder: 'recorder-1',
    started: ago(hours),
    ended: ago(hours - 0.21),
    ending: 'complete',
    bytes: 48_000,
    sha256: 'ab12'.repeat(16),
    ...more,
  });
  return [
    recording('first', LAPTOP, 1),
    recording('second', BUILDER, 5, { localUser: 'deploy', command: 'systemctl restart nginx && '.repeat(6) }),
    recording('third.2', LAPTOP, 30, { part: 2, ending: 'interrupted', server: WEB }),
  ];
}

function connections() {
  const row = (source, destination, protocol, port, more) => ({
    source,
    reporter: GATEWAY,
    destination,
    protocol,
    port,
    first: ago(90),
    last: ago(2),
    connections: 1204,
    bytesSent: 1_500_000,
    bytesReceived: 48e6,
    perPeer: false,
    ...more,
  });
  const rows = [
    row(LAPTOP, 'gateway', 'tcp', 443),
    row(BUILDER, '10.1.0.80', 'udp', 53),
    row(LAPTOP, 'web', '', null, { reporter: WEB, connections: 0, perPeer: true }),
  ];
  return { since: ago(168), until: ago(0), rows, warnings: [`the agent of web has lost events at ${ago(7)}`] };
}

function status() {
  const agent = { nodeId: '302', node: 'gateway', lastReport: ago(0), completeSince: ago(200) };
  return {
    inBucket: false,
    usedBytes: 5 << 20,
    maxBytes: 1 << 30,
    maxAgeMs: 4320 * HOUR_MS,
    warnings: [],
    logsConnections: true,
    logsInternetDestinations: false,
    agents: [{ ...agent, perPeer: false, hiddenPorts: [22] }],
  };
}

/** Adds each kind of last use to the rows of an access report, in turn. */
async function withUsage(route) {
  const usages = [{ unusedSince: ago(2400) }, { lastUsed: ago(50), unusedSince: ago(50) }, { lastUsed: ago(99) }, {}];
  const url = new URL(route.request().url());
  const isFiltered = url.searchParams.has('unusedSince');
  url.searchParams.delete('unusedSince');
  const response = await route.fetch({ url: url.href });
  if (!response.ok()) return route.fulfill({ response });
  const report = await response.json();
  const rows = report.rows.map((row, index) => ({ ...row, usage: usages[index % usages.length] }));
  return route.fulfill({ json: { ...report, rows: isFiltered ? rows.slice(0, 1) : rows } });
}

async function serveArchive(page) {
  const responses = {
    archive: status(),
    connection: connections(),
    recording: { recordings: recordings(), hasMore: false, warnings: [] },
    'recording/third.2': { recording: recordings()[2], parts: ['third', 'third.2'], auditRecord: '7' },
  };
  const at = (path) => (url) => url.pathname === `/api/v1/${path}`;
  for (const [path, json] of Object.entries(responses)) await page.route(at(path), (route) => route.fulfill({ json }));
  await page.route(at('access/report'), withUsage);
}

module.exports = { serveArchive };
