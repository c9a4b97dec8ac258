// Each page of a large tailnet in light and dark mode and on a phone: axe, its width, and the picture of its top.
// UPDATE_GOLDENS=1 replaces the pictures.
const assert = require('node:assert/strict');
const fs = require('node:fs');
const { default: pixelmatch } = require('pixelmatch');
const { PNG } = require('pngjs');
const { createCompany } = require('./company');
const { administer, ask, createKey, leader } = require('./fixture');
const { createHistory } = require('./history');
const { checkSchemas } = require('./schemas');

const MODES = {
  light: { colorScheme: 'light', width: 1280, height: 760 },
  dark: { colorScheme: 'dark', width: 1280, height: 760 },
  phone: { colorScheme: 'light', width: 360, height: 760 },
};
/** Name, location, and a text that shows that the page is complete. */
const PAGES = [
  ['machines', 'machines?q=tag:prod-web,router', /^30 of 302 machines/],
  ['machine', 'machines/302', 'Home relay'],
  ['users', 'users', 'ada.haddad'],
  ['user', 'users/2', 'ada-lovelace-phone'],
  ['groups', 'groups', 'group:finance'],
  ['services', 'services', '1 of 1 host healthy'],
  ['service', 'services/svc:shop', '1 of 1 host healthy'],
  ['routes', 'routes', 'Served'],
  ['dns', 'dns', 'wiki.example.com'],
  ['policy', 'policy', 'The policy is valid'],
  ['network', 'network', 'destinations.'],
  ['logins', 'logins', 'phone'],
  ['keys', 'keys', 'hskey-auth-'],
  ['cluster', 'cluster', 'Healthy, tolerates 1 failure'],
  ['audit', 'audit?action=node.set', 'changed the tags of'],
  ['settings', 'settings', 'Device approval'],
];
/** Part of the pixels that may differ, for other versions of Chromium. A missing line of text is more. */
const DIFFERENT_MAX = 0.002;

module.exports = async ({ open, serverUrl }) => {
  const [admin, differences] = [await open(), []];
  const { page } = admin;
  await checkSchemas(admin);
  await page.goto(`${serverUrl}/console`);
  await admin.see('Use single sign-on');
  differences.push(...(await check(admin, 'sign-in')));
  await page.setViewportSize(MODES.light);
  await admin.signIn(await createKey());
  await admin.see('2 of 6 done');
  differences.push(...(await check(admin, 'first-run')));
  await page.goto('about:blank');
  await fillTailnet(admin);
  await page.route('**/api/v1/cluster/history', (route) => route.fulfill({ json: createHistory() }));
  for (const [name, location, text] of PAGES) {
    // A busy machine can cause an election.
    if (name === 'cluster' && (await leader()) !== 0) await administer('cluster transfer-leader 1');
    await page.setViewportSize(MODES.light);
    await page.goto(`${serverUrl}/console#/${location}`);
    await page.getByRole('main').getByText(text).first().waitFor({ state: 'attached' });
    if (name === 'cluster') await admin.seeRow('10.99.0.11', 'Leader');
    if (name === 'policy') await admin.field('Policy text').waitFor();
    await admin.settle();
    differences.push(...(await check(admin, name)));
  }
  assert.deepEqual(differences, []);
};

/** Creates a company, and adds the clients `web` and `gateway`, whose ids are 301 and 302. */
async function fillTailnet({ page, serverUrl, key }) {
  await createCompany(async (request, data) => {
    const [method, path] = request.split(' ');
    const options = { method, data, headers: { Authorization: `Bearer ${key}` }, failOnStatusCode: true };
    return (await page.request.fetch(`${serverUrl}/api${path}`, options)).json();
  });
  await ask({ join: ['web', ''] });
  await ask({ join: ['gateway', '--advertise-routes=10.1.0.0/16,10.2.0.0/16'] });
  await administer('nodes tag -i 301 -t tag:prod-web');
  await administer('nodes tag -i 302 -t tag:router');
  await administer('nodes approve-routes -i 302 -r 10.1.0.0/16');
  await administer('dns add wiki.example.com 10.1.0.80');
  await administer('services create svc:shop --ports tcp:80');
  await ask({ expect: ['web', 'serve --service=svc:shop --http=80 text:shop', ''] });
  await ask({ beginLogin: 'phone' });
}

async function check(admin, name) {
  const [{ page }, differences] = [admin, []];
  await page.mouse.move(0, 0);
  for (const [mode, { colorScheme, ...size }] of Object.entries(MODES)) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    await admin.checkAxe(`${name}, ${mode}`);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), size.width, `${name}, ${mode}`);
    await page.evaluate(freeze);
    const picture = await page.screenshot({ animations: 'disabled' });
    differences.push(...compare(`${name}-${mode}.png`, picture));
    await page.evaluate(() => window.thaw());
  }
  return differences;
}

/** Replaces the page by a copy without the values that differ between runs. */
function freeze() {
  const live = document.getElementById('app');
  const copy = live.cloneNode(true);
  const each = (selector, change) => copy.querySelectorAll(selector).forEach(change);
  each('time', (it) => (it.textContent = 'some time'));
  each('.measured', (it) => (it.textContent = '#'));
  // These depend on the relays and the replicas that the clients have chosen.
  each('.columns tr + tr:has(.measured), .picture .share', (it) => it.remove());
  each(
    '.health:not(.good)',
    (it) => (Object.assign(it, { className: 'health good' }).lastChild.textContent = 'Healthy'),
  );
  const isReported = (term) =>
    /^(Replica|Home relay|Latency|Endpoints|Distribution|IPv6|NAT|UDP|node:)/.test(term.textContent);
  each('dt', (it) => isReported(it) && (it.nextSibling.textContent = 'as reported'));
  for (const texts = document.createTreeWalker(copy, NodeFilter.SHOW_TEXT); texts.nextNode(); ) {
    texts.currentNode.data = texts.currentNode.data
      .replace(/(hskey-\w+-|\w+(key|pub):|API key )[\w*-]+/g, '$1…')
      .replace(/^1\.\d+\.\d+(-\S*)?$/, '1.x');
  }
  // A copy has no shadow root, so it borrows the editor.
  const [editor, place] = [live, copy].map((it) => it.querySelector('.editor > div'));
  const home = editor?.parentNode;
  place?.replaceWith(editor);
  live.replaceWith(copy);
  window.thaw = () => (home?.prepend(editor), copy.replaceWith(live));
}

function compare(file, bytes) {
  const path = `${__dirname}/pictures/${file}`;
  const [actual, expected] = [bytes, fs.existsSync(path) && fs.readFileSync(path)].map((it) => it && PNG.sync.read(it));
  const { width, height } = actual;
  const isSameSize = width === expected.width && height === expected.height;
  const different = isSameSize
    ? pixelmatch(actual.data, expected.data, null, width, height, { threshold: 0.2 })
    : Infinity;
  if (different <= DIFFERENT_MAX * width * height) return [];
  fs.writeFileSync(process.env.UPDATE_GOLDENS ? path : file, bytes);
  return process.env.UPDATE_GOLDENS ? [] : [`${process.cwd()}/${file} differs in ${different} pixels`];
}
