// Opens each page of the navigation, and the details of one node and one user, in a new tab.
// Prints a list of [page, milliseconds until the last response, bytes of JSON].
const { chromium } = require('playwright-core');

const [url, executablePath] = process.argv.slice(2);
/** Time without a request after which a page has its data. It is shorter than the interval of the probes. */
const QUIET_MS = 400;

/** Runs in the page before its scripts, and counts its requests. */
function observe(key) {
  sessionStorage.setItem('hydrascale.key', key);
  const load = { open: 0, bytes: 0, last: 0 };
  const original = fetch;
  window.load = load;
  window.fetch = async (...request) => {
    const isRepeatedProbe = load.last > 0 && /v1\/(session|cluster\/status)/.test(request[0]) && load.open > 0;
    if (isRepeatedProbe) return original(...request);
    load.open += 1;
    try {
      const response = await original(...request);
      const body = await response.clone().arrayBuffer();
      load.bytes += body.byteLength;
      return response;
    } finally {
      setTimeout(() => Object.assign(load, { open: load.open - 1, last: performance.now() }));
    }
  };
}

async function visit(context, location) {
  const page = await context.newPage();
  await page.goto(`${url}${location}`);
  const isLoaded = (quietMs) => load.last > 0 && load.open === 0 && performance.now() - load.last > quietMs && load;
  const result = await page.waitForFunction(isLoaded, QUIET_MS, { timeout: 120_000, polling: 50 });
  const { last, bytes } = await result.jsonValue();
  const links = await page.$$eval('nav[aria-label=Pages] a', (all) => all.map((link) => link.hash));
  await page.close();
  return { links, entry: [location, Math.round(last), bytes] };
}

async function main() {
  const browser = await chromium.launch({ executablePath, args: ['--disable-gpu', '--no-proxy-server'] });
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  await context.addInitScript(observe, process.env.API_KEY);
  const { links } = await visit(context, '');
  const entries = [];
  for (const location of [...links, '#/nodes/500', '#/users/50']) entries.push((await visit(context, location)).entry);
  await browser.close();
  console.log(JSON.stringify(entries));
}

main();
