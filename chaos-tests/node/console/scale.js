// Times of the list of machines, each until the frame after the change has been rendered.
const zlib = require('node:zlib');
const { POLICY, administer, ask, createKey, register, setPolicy } = require('./fixture');
const { summarise, trace } = require('./profile');

const LOADS = 9;
const QUERY = 'host-12 is:disconnected user:alice';

const hosts = (from, to) => Array.from({ length: to - from }, (_, index) => `host-${from + index}`);

function report(what, times) {
  const sorted = times.toSorted((a, b) => a - b).map((ms) => ms.toFixed(0));
  return ask({
    measured: [
      what,
      `median ${sorted[sorted.length >> 1]} ms, p95 ${sorted[Math.ceil(0.95 * (sorted.length - 1))]} ms, maximum ${sorted.at(-1)} ms of ${times.length}`,
    ],
  });
}

/** Tracing slows the page down, so it has a run of its own. */
const profile = async (what, page, action, steps) =>
  ask({ measured: [`profile of ${what}`, summarise(await trace(page, action), steps)] });

async function measureFirstView({ open, serverUrl }) {
  await setPolicy(POLICY.replace(/ +"tests".*\n/, ''));
  await register(hosts(0, 1000));
  const [admin, loads] = [await open(), []];
  const { page } = admin;
  const html = await (await page.request.get(`${serverUrl}/console`)).body();
  await ask({ measured: ['size', `${html.length} bytes, ${zlib.gzipSync(html).length} with gzip`] });
  await admin.signIn(await createKey());
  await page.addInitScript(watchFirstView);
  for (let load = 0; load < LOADS; load++) {
    await page.waitForLoadState('networkidle');
    await page.reload();
    loads.push(await page.evaluate(() => window.firstView));
  }
  await report('first view of 1,000 nodes', loads);
  await profile('the first view', page, () => page.reload().then(() => page.evaluate(() => window.firstView)));
  return admin;
}

module.exports = async (session) => {
  const admin = await measureFirstView(session);
  // The console of the baseline, commit 4218534, has none of the later steps.
  if (process.env.FIRST_VIEW_ONLY) return;
  const { page } = admin;
  await admin.goTo('Network');
  await admin.click('autogroup:member to autogroup:self: all');
  await admin.see('and 994 more');
  await admin.confirm('Close');

  await register(hosts(1000, 10_000));
  await admin.goTo('Nodes');
  await admin.see('10,000 nodes');
  await page.waitForLoadState('networkidle');
  await admin.click('Next page');
  await admin.see('101 to 200 of 10,000');
  await admin.seeRow('host-199');
  await report('typing a filter for 10,000 nodes', await page.evaluate(type, QUERY));
  await admin.see('111 of 10,000 nodes');

  const hasChange = async (reply) =>
    new URL(reply.url()).pathname.endsWith('/inventory') && (await reply.text()).includes('renamed');
  await admin.fill('Search', '');
  const [response] = await Promise.all([page.waitForResponse(hasChange), administer('nodes rename -i 5000 a-renamed')]);
  await ask({ measured: ['one change among 10,000 nodes', `${(await response.body()).length} bytes received`] });
};

function watchFirstView() {
  window.painted = () => new Promise((done) => requestAnimationFrame(() => setTimeout(done)));
  window.firstView = new Promise((resolve) => {
    const check = () => document.querySelector('tbody a') && painted().then(() => resolve(performance.now()));
    new MutationObserver(check).observe(document, { childList: true, subtree: true });
  });
}

async function type(query) {
  const [field, times] = [document.querySelector('main input[type=search]'), []];
  field.value = '';
  for (const letter of query) {
    const start = performance.now();
    field.value += letter;
    field.dispatchEvent(new Event('input'));
    await painted();
    times.push(performance.now() - start);
  }
  return times;
}
