// Each page in light and dark mode and on a phone: axe, its width, and its picture.
// UPDATE_GOLDENS=1 replaces the pictures.
const assert = require('node:assert/strict');
const fs = require('node:fs');
const { default: pixelmatch } = require('pixelmatch');
const { PNG } = require('pngjs');
const { administer, ask, createKey, leader, startTailnet } = require('./fixture');

const MODES = {
  light: { colorScheme: 'light', width: 1100, height: 640 },
  dark: { colorScheme: 'dark', width: 1100, height: 640 },
  phone: { colorScheme: 'light', width: 360, height: 640 },
};
/** Name, location, and a text that shows that the page is complete. */
const PAGES = [
  ['machines', 'machines', 'linux'],
  ['machine', 'machines/3', 'Home relay'],
  ['network', 'network', 'Slowest'],
  ['policy', 'policy', 'its tests pass'],
  ['users', 'users', 'alice'],
  ['logins', 'logins', 'phone'],
  ['keys', 'keys', 'hskey-api-'],
  ['dns', 'dns', 'wiki.example.com'],
  ['cluster', 'cluster', 'The cluster is healthy'],
  ['audit', 'audit?action=node.set', 'node.set_tags'],
];
/** Part of the pixels that may differ, for other versions of Chromium. A missing line of text is more. */
const DIFFERENT_MAX = 0.002;

module.exports = async ({ open, serverUrl }) => {
  await startTailnet();
  await administer('nodes approve-routes -i 3 -r 10.1.0.0/16');
  await administer('dns add wiki.example.com 10.1.0.80');
  await ask({ beginLogin: 'phone' });
  await administer('cluster transfer-leader 1');
  const [admin, differences] = [await open(), []];
  await admin.page.goto(`${serverUrl}/console`);
  differences.push(...(await check(admin, 'sign-in')));
  await admin.signIn(await createKey());
  for (const [name, location, text] of PAGES) {
    // A busy machine can cause an election.
    if (name === 'cluster' && (await leader()) !== 0) await administer('cluster transfer-leader 1');
    await admin.page.goto(`${serverUrl}/console#/${location}`);
    await admin.page.getByRole('main').getByText(text).first().waitFor({ state: 'attached' });
    await admin.seeNo('Loading…');
    differences.push(...(await check(admin, name)));
  }
  assert.deepEqual(differences, []);
};

async function check(admin, name) {
  const [{ page }, differences] = [admin, []];
  for (const [mode, { colorScheme, ...size }] of Object.entries(MODES)) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    await admin.checkAxe(`${name}, ${mode}`);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), size.width, `${name}, ${mode}`);
    await page.evaluate(freeze);
    differences.push(...compare(`${name}-${mode}.png`, await page.screenshot({ fullPage: true })));
    await page.evaluate(() => document.body.firstChild.replaceWith(window.liveApp));
  }
  return differences;
}

/** Replaces the page by a copy without the values that differ between runs. */
function freeze() {
  window.liveApp = document.getElementById('app');
  const copy = liveApp.cloneNode(true);
  copy.querySelectorAll('time').forEach((it) => (it.textContent = 'some time'));
  copy.querySelectorAll('.measured').forEach((it) => (it.textContent = '#'));
  copy.querySelectorAll('td[data-name="Last used"]').forEach((it) => (it.textContent = 'some time'));
  // A client need not have measured all relays.
  copy.querySelectorAll('tr + tr:has(.measured)').forEach((it) => it.remove());
  for (const texts = document.createTreeWalker(copy, NodeFilter.SHOW_TEXT); texts.nextNode(); ) {
    texts.currentNode.data = texts.currentNode.data
      .replace(/(hskey-\w+-)[\w-]+/g, '$1…')
      .replace(/^[\d.]+:2\d{4}.*/, 'some endpoints')
      .replace(/^1\.\d+\.\d+(-\S*)?$/, '1.x');
  }
  liveApp.remove();
  document.body.prepend(copy);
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
