// An administrator at a browser, who finds everything by its role and its label.
const assert = require('node:assert/strict');
const { once, EventEmitter } = require('node:events');
const fs = require('node:fs');
const axe = require('axe-core');
const { administer } = require('./fixture');

/** Only ends a test that has failed, so it is long enough for a loaded machine. */
const TIMEOUT_MS = 120_000;
const QUIET_FRAMES = 5;

/** Runs in the page. Accepts each question about the effects of a change, except during `answerQuestions`. */
function acceptQuestions() {
  const accept = () => window.keepsQuestions || document.querySelector('[role=alertdialog] .danger')?.click();
  new MutationObserver(accept).observe(document, { childList: true, subtree: true });
}

/** Runs in the page. Returns the words that a table breaks across lines, and the labels that a cell cuts off. */
function tableFaults() {
  /** A longer word may be broken, because it could make the table wider than the page. */
  const WORD_MAX = 40;
  const faults = [];
  for (const cell of document.querySelectorAll('td')) {
    const { right } = cell.getBoundingClientRect();
    for (const label of cell.querySelectorAll('.badge, .chip'))
      if (label.getBoundingClientRect().right > right + 1) faults.push(`hides ${label.textContent}`);
    const texts = document.createTreeWalker(cell, NodeFilter.SHOW_TEXT);
    for (let text; (text = texts.nextNode());)
      for (const { 0: word, index } of text.data.matchAll(/[^\s/-]+/g)) {
        const range = new Range();
        range.setStart(text, index);
        range.setEnd(text, index + word.length);
        const lines = new Set([...range.getClientRects()].map(({ top }) => Math.round(top)));
        if (lines.size > 1 && word.length <= WORD_MAX) faults.push(`breaks ${word}`);
      }
  }
  return faults;
}

/** Replaces the console of the server with a bundle on disk, so that an edit needs no new executable. */
async function serveBundle(context, dist) {
  for (const [end, file, policy] of [
    ['console', 'console.html', 'console.csp'],
    ['console/editor.js', 'editor.js', 'console.csp'],
    ['console/player', 'player.html', 'player.csp'],
  ]) {
    const headers = { 'Content-Security-Policy': fs.readFileSync(`${dist}/${policy}`, 'utf8') };
    await context.route(
      (url) => url.pathname.endsWith(`/${end}`),
      (route) => route.fulfill({ path: `${dist}/${file}`, headers }),
    );
  }
}

class Admin {
  /** Script errors, errors in the browser's console, and requests to other hosts. */
  #problems = [];
  /** Requests for data that have no response yet. */
  #pending = new Set();
  #requests = new EventEmitter();

  static async open(browser, serverUrl) {
    // Without a GPU, animations take much CPU time.
    const options = { viewport: { width: 1280, height: 760 }, reducedMotion: 'reduce', ignoreHTTPSErrors: true };
    const context = await browser.newContext(options);
    context.setDefaultTimeout(TIMEOUT_MS);
    await context.addInitScript(acceptQuestions);
    if (process.env.CONSOLE_DIST) await serveBundle(context, process.env.CONSOLE_DIST);
    return new Admin(await context.newPage(), serverUrl);
  }

  constructor(page, serverUrl) {
    Object.assign(this, { page, serverUrl });
    page.on('pageerror', (error) => this.#problems.push(error.stack));
    page.on('console', (message) => {
      // Tests provoke refusals and outages, which the browser logs as well.
      const isError = message.type() === 'error' && !message.text().startsWith('Failed to load resource');
      if (isError || /Content.Security|Trusted/.test(message.text())) this.#problems.push(message.text());
    });
    page.on('request', (request) => {
      const isOwn = request.isNavigationRequest() || new URL(request.url()).origin === new URL(page.url()).origin;
      if (!isOwn) this.#problems.push(`requests ${request.url()}`);
      if (!/\/(session|node\/check|cluster\/(status|history))$/.test(request.url())) this.#pending.add(request);
    });
    for (const end of ['requestfinished', 'requestfailed'])
      page.on(end, (request) => this.#pending.delete(request) && this.#requests.emit('ended'));
    // Playwright 1.64 with Chromium 156 reports no end for the requests of a document that a navigation has replaced.
    page.on('domcontentloaded', () => {
      this.#pending.clear();
      this.#requests.emit('ended');
    });
  }

  checkClean() {
    assert.deepEqual(this.#problems, []);
  }

  async describe(path) {
    if (this.page.isClosed()) return '';
    await this.page.screenshot({ path, fullPage: true });
    return `\n${this.page.url()} shows:\n${await this.page.innerText('body')}\n${[...new Set(this.#problems)].join('\n')}`;
  }

  async signIn(key, url = this.serverUrl) {
    this.key = key;
    await this.page.goto(`${url}/console`);
    await this.fill('API key', key);
    await this.page.keyboard.press('Enter');
    await this.see('Sign out');
  }

  async signInAs(account) {
    await this.page.goto(`${this.serverUrl}/console`);
    await this.click('Use single sign-on');
    await this.page.getByRole('link', { name: 'Sign in with' }).click();
    await this.fill('Username', account);
    await this.click('Login');
  }

  /** Signs in at the identity provider, and confirms that. */
  async enterAs(account) {
    await this.signInAs(account);
    await this.click('Continue');
    await this.see('Sign out');
    // Playwright does not route the target of a redirect, so this document is the server's.
    if (process.env.CONSOLE_DIST) await this.page.reload();
  }

  /** Returns the command for a sign-in link that the page shows. */
  linkCommand() {
    return this.page
      .locator('pre', { hasText: 'hydrascale apikeys link' })
      .filter({ visible: true })
      .last()
      .innerText();
  }

  /** Runs a command for a sign-in link, and opens the link. */
  async followLinkCommand(command) {
    const output = await administer(command.replace('sudo hydrascale ', ''));
    await this.page.goto(output.url ?? output);
    await this.see('Sign out');
  }

  async switchTo(tailnet) {
    await this.page.getByRole('button', { name: /^Tailnet: / }).click();
    await this.page.getByRole('menuitem', { name: tailnet }).click();
    await this.page.getByRole('button', { name: `Tailnet: ${tailnet}` }).waitFor();
  }

  /** The open dialog, or else the page. */
  get #top() {
    return this.page.locator('dialog, body:not(:has(dialog))').last();
  }

  /** Opens a location such as `machines/1`, and waits for its data. */
  async visit(location) {
    await this.page.goto(`${this.serverUrl}/console#/${location}`);
    await this.settle();
  }

  async goTo(name) {
    await this.page
      .getByRole('navigation')
      .getByRole('link', { name: new RegExp(`^${name}`) })
      .click();
    await this.page.getByRole('heading', { name, level: 1 }).waitFor();
  }

  field(name) {
    return this.#top.getByLabel(name, { exact: true });
  }

  fill(name, value) {
    return this.field(name).fill(value);
  }

  click(name) {
    return this.#top.getByRole('button', { name, exact: true }).click();
  }

  /** Opens a menu, and selects an item. */
  async choose(menu, item) {
    await this.click(menu);
    await this.page.getByRole('menuitem', { name: item, exact: true }).click();
  }

  /** Clicks a button of the open question, and waits until that question has closed. */
  async answer(name) {
    const question = await this.page.getByRole('alertdialog').elementHandle();
    await this.page.getByRole('alertdialog').getByRole('button', { name, exact: true }).click();
    await question.waitForElementState('hidden');
  }

  /** Clicks a button of the open dialog, and waits until the dialog has closed. */
  async confirm(name) {
    await this.page.getByRole('dialog').getByRole('button', { name, exact: true }).click();
    await this.page.getByRole('dialog').waitFor({ state: 'detached' });
  }

  /** Leaves the questions about the effects of changes to `steps`. */
  async answerQuestions(steps) {
    await this.page.evaluate(() => (window.keepsQuestions = true));
    await steps();
    await this.page.evaluate(() => (window.keepsQuestions = false));
  }

  /** Waits for an effect of a change that contains all texts. */
  seeEffect(...texts) {
    const items = texts.reduce((items, hasText) => items.filter({ hasText }), this.page.locator('.effects li'));
    return items.first().waitFor();
  }

  see(text) {
    return this.page.getByText(text).filter({ visible: true }).first().waitFor();
  }

  seeNo(text) {
    return this.page.getByText(text).first().waitFor({ state: 'detached' });
  }

  /** Waits until the page has all its data: one response can lead to the next request. */
  async settle() {
    const rendered = () =>
      this.page.evaluate(() => new Promise((done) => requestAnimationFrame(() => setTimeout(done))));
    for (let quietFrames = 0; quietFrames < QUIET_FRAMES; quietFrames += 1) {
      while (this.#pending.size > 0) {
        quietFrames = 0;
        await once(this.#requests, 'ended', { signal: AbortSignal.timeout(TIMEOUT_MS) }).catch(() =>
          assert.fail(`no response to ${[...this.#pending].map((request) => request.url()).join(', ')}`),
        );
      }
      await rendered();
    }
    await this.seeNo('Loading…');
  }

  /** Waits for a row of a table that contains all texts. */
  seeRow(...texts) {
    const rows = texts.reduce((rows, hasText) => rows.filter({ hasText }), this.#top.getByRole('row'));
    return rows.first().waitFor();
  }

  async select(...machines) {
    await this.goTo('Users');
    await this.goTo('Nodes');
    for (const machine of machines) await this.field(`Select ${machine}`).check();
  }

  /** Sends `copy` or `paste` to the editor, which renders only its visible lines. Returns the clipboard's text. */
  useClipboard(type, text = '') {
    const send = (editor, [type, text]) => {
      const clipboardData = new DataTransfer();
      clipboardData.setData('text/plain', text);
      editor.dispatchEvent(new ClipboardEvent(type, { clipboardData, bubbles: true, cancelable: true }));
      return clipboardData.getData('text/plain');
    };
    return this.field('Policy text').evaluate(send, [type, text]);
  }

  /** Selects the whole text of the policy, and returns it. */
  async policyText() {
    await this.field('Policy text').press('Control+a');
    return this.useClipboard('copy');
  }

  async editPolicy(edit) {
    await this.useClipboard('paste', edit(await this.policyText()));
  }

  openTab(name) {
    return this.page.locator('.tabs').getByRole('link', { name, exact: true }).click();
  }

  async checkTables(what) {
    assert.deepEqual(await this.page.evaluate(tableFaults), [], what);
  }

  /** `runOnly` has the rules to check; the default is all rules. */
  async checkAxe(what, runOnly) {
    if (!(await this.page.evaluate(() => 'axe' in window))) await this.page.evaluate(axe.source);
    const { violations } = await this.page.evaluate((options) => axe.run(options), {
      resultTypes: ['violations'],
      ...(runOnly && { runOnly }),
    });
    assert.deepEqual(
      violations.map(({ id, nodes }) => `${what}: ${id} at ${nodes[0].html}`),
      [],
    );
  }
}

module.exports = { Admin };
