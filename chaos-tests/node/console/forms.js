// Finds every form and dialog, and submits it with its defaults and the least input: in the first session of the demo,
// and in a session of each role. A form that edits is then saved unchanged.
const assert = require('node:assert/strict');
const { execFile, spawn } = require('node:child_process');
const { once } = require('node:events');
const readline = require('node:readline');
const { promisify } = require('node:util');
const { administer, ask } = require('./fixture');
const { countRequests, describeOpen, findLinks, readDraft, settled, submitOpen, useNext } = require('./forms-finder');
const { Samples } = require('./forms-samples');
const { startEndpoint } = require('./mock-endpoint');

const OPERATOR = 'apikeys create --scope all,cluster:secrets';
/** Requests that only ask, although their method is not GET. */
const QUESTIONS = /\/dry-run\/|\/(check|validate|explain|inventory)\b/;
/** Buttons that submit a form with current values. */
const SAVES = /^(Save|Rename|Set role|Update draft)$/;
const RAW_TEXT = /(^|[\s(])--[a-z]|expected [ui]\d+|at line \d+ column|\[object |undefined|NaN/;
/** Properties that change by themselves. */
const VOLATILE = ['lastSeen', 'lastUsed', 'queuedEvents', 'lastRecord', 'waitingSince'];

const textOf = (state) => JSON.stringify(state, (name, value) => (VOLATILE.includes(name) ? undefined : value));
const withoutNumbers = (text) => text.replace(/\b(?=[\da-f]{12}\b)\w+|\d+/g, 'N');

/** One session's way through the console. */
class Tour {
  problems = [];
  /** Titles and buttons of the forms that were submitted. */
  submitted = new Set();
  #writes = 0;
  #downloads = 0;
  place = '';

  constructor(admin, samples) {
    Object.assign(this, { admin, samples, page: admin.page });
    this.page.on('download', () => (this.#downloads += 1));
    this.page.on(
      'request',
      (request) => (this.#writes += request.method() !== 'GET' && !QUESTIONS.test(request.url())),
    );
    this.page.on('response', (response) => response.status() === 403 && this.#report(`403 for ${response.url()}`));
  }

  #report(problem) {
    this.problems.push(`${this.samples.session}, ${this.place}: ${problem}`);
  }

  /** Only ends a test that has failed: the page's own wait has no time limit. */
  #settle() {
    return this.page.waitForFunction(`(${settled})().then(() => true)`);
  }

  async #visit(location) {
    await this.page.evaluate((hash) => (window.location.hash = hash), `#/${location}`);
    await this.#settle();
  }

  async run() {
    await this.page.addInitScript(countRequests);
    await this.#reload();
    for (const start of await this.page.evaluate(findLinks, 'nav')) {
      // One object of a kind stands for all. Its link is looked up late, because a form can delete it.
      const kindOf = (location) => location.replace(/\/.*[\d:%].*/, '/*');
      const visited = new Set();
      for (let location = start; location;) {
        visited.add(kindOf(location));
        await this.#tryPage(location);
        await this.#visit(start);
        location = (await this.page.evaluate(findLinks, 'main')).find((one) => !visited.has(kindOf(one)));
      }
      await ask('continue');
    }
  }

  async #reload() {
    await this.page.reload();
    await this.#settle();
  }

  async #tryPage(location) {
    await this.#visit(location);
    for (const tried = []; ;) {
      const found = await this.page.evaluate(useNext, { tried });
      if (!found) return;
      tried.push(found.key, ...(found.alike ?? []));
      this.place = `${location}, ${found.key}`;
      const form = await this.#look();
      // A list and the page of one of its objects have the same forms.
      const name =
        form &&
        withoutNumbers(
          `${location.split(/[/?]/)[0]}: ${form.title}: ${form.submit}, ${form.fields.length > 2 ? form.fields.map((field) => field.label) : ''}`,
        );
      if (form?.submit && !this.submitted.has(name)) {
        this.submitted.add(name);
        await this.#tryForm(form, found.key);
        await this.#visit(location);
      } else if (form) await this.#close();
    }
  }

  async #look() {
    await this.#settle();
    const form = await this.page.evaluate(describeOpen);
    if (form?.errors.length > 0) this.#report(`"${form.title}" shows: ${form.errors.join(' ')}`);
    if (RAW_TEXT.test(form?.prose ?? '')) this.#report(`"${form.title}" shows raw text: ${form.prose}`);
    return form;
  }

  #close() {
    return this.page.waitForFunction(
      () => (document.querySelector('dialog')?.close(), !document.querySelector('dialog')),
    );
  }

  async #tryForm(first, key) {
    const isEdit = SAVES.test(first.submit) && first.fields.every((field) => !field.isMissing);
    // A dialog can lead to another one.
    for (let form = first; form?.submit;) {
      const next = await this.#submit(form, await this.#fill(form, isEdit && form === first));
      form = next?.isDialog && next.errors.length === 0 && next.submit !== form.submit && next;
    }
    await this.#close();
    if (isEdit) await this.#saveUnchanged(key);
    // The page would notice the new objects only at its next probe.
    if (await this.samples.replenish()) await this.#reload();
  }

  /** Fills what the form needs, or changes one field of an edit. Returns the texts that must then be stored. */
  async #fill({ title, fields }, isEdit) {
    const [inputs, kept] = [this.samples.inputs(title), []];
    const changed = fields.find((field) => field.value === false) ?? fields[0];
    for (const field of fields) {
      const [, input, { isNeeded, isKept = true } = {}] =
        inputs.find(([pattern]) => pattern.test(`${title}: ${field.label}`)) ?? [];
      if (isEdit ? field !== changed : !field.isMissing && !isNeeded) continue;
      const control = this.page.locator(`[id="${field.id}"]`);
      if (field.type === 'checkbox') await control.evaluate((box) => box.click());
      else if (field.options.length > 0) await this.#choose(control, field, input);
      else if (input === undefined) this.#report(`forms-samples.js has no input for "${title}: ${field.label}"`);
      else await control.fill(input).then(() => isKept && kept.push(input));
    }
    return kept;
  }

  async #choose(control, { label, value, options, chosen, isMissing }, preferred) {
    if (isMissing && !chosen.startsWith('Choose'))
      this.#report(`the form refuses "${chosen}", its default for ${label}`);
    const others = [preferred, options].flat().filter((one) => one && one !== value && options.includes(one));
    await control.selectOption(others[0] ?? value);
  }

  /** Sends the open form, and returns what is stored before and after. */
  async #send() {
    const [stored, writes, downloads] = [this.samples.state, this.#writes, this.#downloads];
    const before = textOf([stored, await this.page.evaluate(readDraft)]);
    await this.page.evaluate(submitOpen);
    const next = await this.#look();
    const hasWritten = this.#writes > writes;
    const after = textOf([hasWritten ? await this.samples.read() : stored, await this.page.evaluate(readDraft)]);
    return { before, after, next, hasWritten, hasDownloaded: this.#downloads > downloads };
  }

  /** Returns the form that is open afterwards. */
  async #submit({ title, isDialog }, typed) {
    const lastRecord = async () => (await this.samples.send('GET /v1/audit?limit=1')).records[0].id;
    const earlier = await lastRecord();
    const { before, after, next, hasWritten, hasDownloaded } = await this.#send();
    if (next?.errors.length > 0) return next;
    const [isChanged, isClosed] = [before !== after, isDialog && !next];
    // A new secret, for example, appears in no list.
    if (isClosed && !isChanged && !hasDownloaded && (await lastRecord()) === earlier)
      this.#report(`"${title}" closes and does nothing`);
    if (hasWritten || isChanged || isClosed)
      for (const text of typed)
        if (after.split(text).length <= before.split(text).length) this.#report(`"${title}" has not stored ${text}`);
    return next;
  }

  async #saveUnchanged(again) {
    await this.#settle();
    // The change can have moved the object to another list.
    if (!(await this.page.evaluate(useNext, { again }))) return;
    const { title, fields } = await this.#look();
    // A form for several objects has no current values.
    if (!/\d+ (nodes|users)/.test(title) && fields.length > 0) {
      const { before, after } = await this.#send();
      if (before !== after) this.#report(`"${title}" changes something although it was saved unchanged`);
    }
    await this.#close();
  }
}

/** Starts the demo, and calls `use` with its link and a key of an operator. */
async function withDemo(program, use) {
  const env = { PATH: process.env.PATH, HYDRASCALE_WEBHOOKS_ALLOWED_NETWORKS: '127.0.0.0/8' };
  const flags = ['--replicas', '1', '--listen-addr', '127.0.0.1:0', '--data-dir', `${process.cwd()}/demo`];
  const demo = spawn(program, ['demo', ...flags], { env, stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(demo, 'exit');
  const link = new Promise((resolve, reject) => {
    readline.createInterface(demo.stdout).on('line', (line) => line.includes('?once=') && resolve(new URL(line)));
    ended.then(() => reject(new Error('the demo has stopped')));
  });
  try {
    const url = await link;
    const { stdout } = await promisify(execFile)(program, ['--config', 'demo/cli.yaml', ...OPERATOR.split(' ')], {
      env,
    });
    return await use(url, stdout.trim());
  } finally {
    demo.kill('SIGINT');
    await ended;
  }
}

async function tour(admin, samples) {
  const [one, start] = [new Tour(admin, samples), Date.now()];
  await one.run().catch((cause) => {
    throw new Error([`${one.place}: ${cause.stack}`, ...one.problems].join('\n'));
  });
  await admin.page.close();
  await ask({ measured: [`forms of ${samples.session}`, `${one.submitted.size} in ${Date.now() - start} ms`] });
  return one;
}

const tourDemo = (open, program, endpoint) =>
  withDemo(program, async (link, key) => {
    const [admin, samples] = [await open(link.origin), new Samples(link.origin, key, endpoint)];
    await samples.begin('demo', ['demo']);
    await admin.page.goto(link.href);
    await admin.see('Sign out');
    return tour(admin, samples);
  });

async function signIn(open, account) {
  const admin = await open();
  await admin.enterAs(account);
  return [admin, await admin.page.evaluate(() => sessionStorage.getItem('hydrascale.key'))];
}

async function tourRoles(open, serverUrl, endpoint, isToured) {
  const [samples, tours] = [new Samples(serverUrl, await administer(OPERATOR), endpoint), []];
  samples.signInAsker = async () => {
    const [asker, key] = await signIn(open, 'asker');
    await asker.page.close();
    return key;
  };
  const { grantableRoles } = await samples.send('GET /v1/session');
  for (const role of grantableRoles.filter(isToured)) {
    const [admin, key] = await signIn(open, `as-${role}`);
    const { user } = await samples.send('GET /v1/session', undefined, key);
    await samples.send(`POST /v1/user/${user.id}/role/${role}`);
    await samples.begin(role, grantableRoles, await samples.send('GET /v1/session', undefined, key));
    tours.push(await tour(admin, samples));
  }
  return tours;
}

module.exports = async ({ open, serverUrl, program }, onlyRole) => {
  const endpoint = await startEndpoint();
  const [demo, roles] = await Promise.all([
    onlyRole ? undefined : tourDemo(open, program, endpoint),
    tourRoles(open, serverUrl, endpoint, (role) => !onlyRole || role === onlyRole),
  ]);
  const tours = demo ? [demo, ...roles] : roles;
  for (const { samples, submitted } of tours) console.log(`${samples.session}:\n  ${[...submitted].join('\n  ')}`);
  assert.deepEqual(
    tours.flatMap((one) => one.problems),
    [],
  );
  // A finder that has stopped finding would report no problem.
  assert.ok(roles.length > 0 && roles.every(({ submitted }) => submitted.size > 0));
  if (!demo) return;
  for (const name of [
    'Create a webhook',
    'Create a tailnet',
    'Change the address',
    'Add grant',
    'Create OAuth client',
    'Create a log stream',
    'Start an access review',
    'Show history',
    'Show connections',
    'Turn on connection logs',
  ])
    assert.ok(
      [...demo.submitted].some((one) => one.includes(name)),
      `the demo's session was not offered "${name}"`,
    );
};
