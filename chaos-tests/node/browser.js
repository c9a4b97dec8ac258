// Drives Chromium as a phone without JavaScript: node browser.js CHROMIUM SERVER_HOST
// Each input line is a JSON array with an action and its arguments; the answer is one line of JSON.
// Pages of SERVER_HOST are audited, and their screenshots go to the working directory.
const { once } = require('node:events');
const http = require('node:http');
const readline = require('node:readline');
const axe = require('axe-core');
const { chromium } = require('playwright-core');

const [executablePath, serverHost] = process.argv.slice(2);
// WCAG 1.4.10 requires that a page fits this width.
const PHONE = { viewport: { width: 320, height: 640 }, isMobile: true, ignoreHTTPSErrors: true };
const PAGE_BYTES_MAX = 50_000;

let browser, page, response, auditPage;
let requests = [];
const audited = new Set();

// Opens a connection for each request, so that the balancer chooses the replica each time.
const proxy = http.createServer((request, answer) => {
  const options = { method: request.method, headers: { ...request.headers, connection: 'close' }, agent: false };
  const forwarded = http.request(request.url, options, (received) => {
    received.pipe(answer.writeHead(received.statusCode, received.rawHeaders));
  });
  request.pipe(forwarded).on('error', (error) => {
    if (answer.headersSent) answer.destroy();
    else answer.writeHead(502).end(error.message);
  });
});

const actions = {
  open: (url) => page.goto(url),
  fill: (label, value) => page.getByLabel(label).first().fill(value),
  forget: () => page.context().clearCookies(),
  async click(name) {
    const target = page.getByRole('button', { name }).or(page.getByRole('link', { name }));
    await target.first().click();
    await page.waitForLoadState();
  },
};

// axe needs JavaScript, so it gets a copy of the page.
async function violations(html, name) {
  const found = [];
  await auditPage.setContent(html);
  for (const colorScheme of ['light', 'dark']) {
    await auditPage.emulateMedia({ colorScheme });
    const { violations } = await auditPage.evaluate(() => axe.run());
    found.push(...violations.map(({ id, nodes }) => `${id} in ${colorScheme} mode at ${nodes[0].html}`));
    if (process.env.HYDRASCALE_CHAOS_KEEP) {
      await auditPage.screenshot({ path: `${name}-${colorScheme}.png`, fullPage: true });
    }
  }
  return found;
}

async function audit({ title, width, elements }) {
  const body = await response.body();
  const problems = requests.filter((one) => !one.isNavigationRequest()).map((one) => `loads ${one.url()}`);
  if (body.length > PAGE_BYTES_MAX) problems.push(`has ${body.length} bytes`);
  if (width > PHONE.viewport.width) problems.push(`is ${width} pixels wide`);
  if (!audited.has(title + elements)) {
    audited.add(title + elements);
    problems.push(...(await violations(body.toString(), audited.size)));
    console.log(`audited "${title}": ${body.length} bytes`);
  }
  if (problems.length > 0) throw new Error(`the page fails the audit: ${problems.join('; ')}`);
}

const look = () =>
  page.evaluate(() => ({
    url: location.href,
    title: document.title,
    text: document.body.innerText,
    width: document.documentElement.scrollWidth,
    elements: [...document.querySelectorAll('*')].map((one) => one.tagName + one.getAttribute('class')).join(),
  }));

async function perform([action, ...values]) {
  requests = [];
  await actions[action](...values);
  const view = await look();
  if (requests.length > 0 && new URL(view.url).host === serverHost) await audit(view);
  const { url, text } = view;
  return { url, text, status: response?.status() ?? 0, visited: requests.map((one) => one.url()) };
}

async function main() {
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const args = ['--disable-gpu', '--disable-quic', `--proxy-server=http=127.0.0.1:${proxy.address().port}`];
  browser = await chromium.launch({ executablePath, args });
  page = await browser.newPage({ ...PHONE, javaScriptEnabled: false });
  page.on('request', (request) => requests.push(request));
  page.on('response', (received) => {
    if (received.request().isNavigationRequest()) response = received;
  });
  auditPage = await browser.newPage(PHONE);
  await auditPage.evaluate(axe.source);

  for await (const line of readline.createInterface(process.stdin)) {
    const answer = await perform(JSON.parse(line)).then(
      (view) => ({ Ok: view }),
      async (error) => ({ Err: `${error.message}\n${page.url()} shows: ${(await look().catch(() => ({}))).text}` }),
    );
    console.log(JSON.stringify(answer));
  }
  await browser.close();
  proxy.close();
}

main();
