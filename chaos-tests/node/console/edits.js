// Forms change only what was edited, refuse what would overwrite or delete, and keep what was typed.
const assert = require('node:assert/strict');
const { send } = require('./company');
const { administer, ask, clientSees, createKey, setPolicy } = require('./fixture');
const { startEndpoint } = require('./mock-endpoint');
const { check } = require('./pages');

const V2 = '/v2/tailnet/-';
const POLICY = `{
  "groups": {"group:prod": [], "group:ops": [], "group:leads": []},
  "tagOwners": {"tag:web": []},
  "autoApprovers": {"services": {"svc:wiki": ["tag:web"]}},
  "grants": [{"src": ["*"], "dst": ["*"], "ip": ["*"]}],
}`;
const [FIRST, SECOND, THIRD] = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];

const dns = (admin) => send(admin, `GET ${V2}/dns/configuration`);
const addresses = (resolvers) => resolvers.map((resolver) => resolver.address);

async function choose(admin, subject, item) {
  await admin.page.getByRole('button', { name: `Actions for ${subject}` }).click();
  await admin.page.getByRole('menuitem', { name: item, exact: true }).click();
}

/** Submits a value, and checks that it stays in its field, with a message. */
async function expectRefusal(admin, label, value, submit, message) {
  await admin.fill(label, value);
  await admin.click(submit);
  const field = admin.field(label).and(admin.page.locator('[aria-invalid=true]:focus'));
  assert.equal(await field.inputValue(), value);
  await admin.page.locator('small.error').filter({ hasText: message }).waitFor();
}

async function createWebhook(admin, url) {
  await admin.click('Create webhook');
  await admin.fill('URL', url);
  await admin.click('Create webhook');
  await admin.see('Signing secret');
  await admin.confirm('Close');
}

/** Each starts on the page with which its name begins. */
const CASES = {
  async 'settings: a log stream shows the answer of its receiver, and a blank secret keeps the stored one'(admin) {
    const endpoint = await startEndpoint();
    await admin.click('Create log stream');
    await admin.fill('Name', 'siem');
    await admin.field('Format').selectOption('S3');
    await check(admin, 'stream-form', [/Bucket Region .*Secret access key/]);
    await admin.field('Format').selectOption('Splunk');
    await admin.seeNo('Bucket');
    await admin.fill('Token', 'first-token');
    await admin.fill('URL', `${endpoint}/down`);
    await admin.click('Create log stream');
    await admin.page.locator('dialog :is(.error, .notice.bad)').filter({ hasText: '500' }).waitFor();
    await admin.fill('URL', `${endpoint}/first`);
    await admin.confirm('Create log stream');
    await check(admin, 'streams', [/Log streams .*siem .*Delivering/]);
    await choose(admin, 'log stream siem', 'Edit');
    assert.equal(await admin.field('Token').inputValue(), '');
    await admin.fill('URL', `${endpoint}/second`);
    const isChange = (request) => request.method() === 'PATCH';
    const [request] = await Promise.all([admin.page.waitForRequest(isChange), admin.confirm('Save')]);
    assert.deepEqual(request.postDataJSON(), { url: `${endpoint}/second` });
    assert.ok((await send(admin, 'GET /v1/log-stream')).streams[0].hasSecret);
  },

  async 'settings: a log stream whose holder has left can be taken over'(admin, open) {
    const holder = await open();
    await holder.enterAs('holder');
    holder.key = await holder.page.evaluate(() => sessionStorage.getItem('hydrascale.key'));
    const { user } = await send(holder, 'GET /v1/session');
    await send(admin, `POST /v1/user/${user.id}/role/admin`);
    const destination = { format: 'json', url: await startEndpoint() };
    await send(holder, 'POST /v1/log-stream', { name: 'held', destination });
    await holder.page.close();
    await send(admin, `POST /v1/user/${user.id}/suspend`);
    await admin.seeRow('held', 'Paused');
    await choose(admin, 'log stream held', 'Take over');
    await admin.confirm('Take over');
    await admin.seeRow('held', 'Delivering');
  },

  async 'audit: routine work is hidden, except from a search and an export'(admin) {
    const expectQuery = (pattern, step) => Promise.all([admin.page.waitForRequest(pattern), step()]);
    await expectQuery(/audit\?.*routine=false/, () => admin.page.reload());
    await admin.click('Export');
    await expectQuery(/audit\?.*routine=true.*after=0/, () => admin.confirm('Export'));
    await expectQuery(/audit\?.*target=web.*routine=true/, () => admin.fill('Target', 'web'));
    await admin.fill('Target', '');
    await expectQuery(/audit\?.*target=&.*routine=true/, () => admin.field('Show routine work').check());
  },

  async 'dns: a split domain in another case does not replace the existing one'(admin) {
    await send(admin, `PATCH ${V2}/dns/split-dns`, { 'corp.example.com': [FIRST, SECOND] });
    await admin.click('Add split domain');
    await admin.fill('Addresses', THIRD);
    await expectRefusal(admin, 'Domain', 'Corp.example.com', 'Add split domain', 'already a split domain');
    await admin.confirm('Cancel');
    assert.deepEqual(await send(admin, `GET ${V2}/dns/split-dns`), { 'corp.example.com': [FIRST, SECOND] });
  },

  async 'dns: a section that a file manages is marked, and an edit asks first'(admin) {
    const mark = (file) => send(admin, 'POST /v1/config', { config: { dns: {} }, file });
    await mark('tailnet.yaml');
    await admin.see('manages DNS');
    await admin.click('Add split domain');
    await admin.fill('Domain', 'managed.example.com');
    await admin.fill('Addresses', FIRST);
    await admin.answerQuestions(async () => {
      await admin.click('Add split domain');
      await admin.see('the next apply may revert it');
      assert.equal((await dns(admin)).splitDNS['managed.example.com'], undefined);
      await admin.answer('Apply');
    });
    await admin.page.locator('dialog').first().waitFor({ state: 'detached' });
    assert.deepEqual(addresses((await dns(admin)).splitDNS['managed.example.com']), [FIRST]);
    await mark('');
    await admin.seeNo('manages DNS');
  },

  async 'dns: a blank list does not delete a split domain'(admin) {
    await send(admin, `PATCH ${V2}/dns/split-dns`, { 'blank.example.com': [FIRST] });
    await choose(admin, 'blank.example.com', 'Edit');
    for (const blank of [' ', ',']) await expectRefusal(admin, 'Addresses', blank, 'Save', 'cannot be empty');
    await admin.confirm('Cancel');
    assert.deepEqual(addresses((await dns(admin)).splitDNS['blank.example.com']), [FIRST]);
  },

  async 'dns: a new order of name servers is stored, with a server that somebody has added meanwhile'(admin) {
    await send(admin, `PATCH ${V2}/dns/split-dns`, { 'order.example.com': [FIRST, SECOND] });
    await choose(admin, 'order.example.com', 'Edit');
    await send(admin, `PATCH ${V2}/dns/split-dns`, { 'order.example.com': [FIRST, SECOND, THIRD] });
    await admin.fill('Addresses', `${SECOND}, ${FIRST}`);
    await admin.confirm('Save');
    assert.deepEqual(addresses((await dns(admin)).splitDNS['order.example.com']), [SECOND, FIRST, THIRD]);
  },

  async 'dns: the dialog for a name server shows the dry run, and the server can be edited'(admin) {
    await send(admin, `POST ${V2}/dns/configuration`, { preferences: { magicDNS: true, overrideLocalDNS: false } });
    const { summary, notes } = await send(admin, 'POST /v2/dry-run/tailnet/-/dns/nameservers', { dns: [FIRST] });
    assert.match(notes.join(), /local/);
    await admin.click('Add name servers');
    await admin.fill('Addresses', FIRST);
    for (const line of [...summary, ...notes]) await admin.see(line.replaceAll('`', ''));
    await admin.checkAxe('a preview');
    await admin.confirm('Add name servers');
    await choose(admin, FIRST, 'Edit');
    await admin.fill('Addresses', SECOND);
    await admin.confirm('Save');
    assert.deepEqual(addresses((await dns(admin)).nameservers), [SECOND]);
  },

  async 'dns: an A record is not called an alias, and can be edited'(admin) {
    const records = async () =>
      (await send(admin, 'GET /v1/dns/record')).records.map(({ name, value }) => [name, value]);
    await admin.click('Add record');
    await admin.fill('Name', 'wiki.elsewhere.test');
    await admin.fill('Value', FIRST);
    await admin.click('Add record');
    await admin.see('The record is saved');
    assert.doesNotMatch(await admin.page.getByRole('dialog').innerText(), /alias/);
    await admin.confirm('Close');
    await choose(admin, 'wiki.elsewhere.test', 'Edit');
    await expectRefusal(admin, 'Value', '10.1', 'Save', 'IPv4');
    assert.deepEqual(await records(), [['wiki.elsewhere.test', FIRST]]);
    await admin.fill('Value', SECOND);
    await admin.click('Save');
    await admin.confirm('Close');
    await admin.page
      .getByRole('row')
      .filter({ hasText: 'wiki.elsewhere.test' })
      .filter({ hasText: FIRST })
      .waitFor({ state: 'detached' });
    await choose(admin, 'wiki.elsewhere.test', 'Edit');
    await admin.fill('Name', 'Wiki.elsewhere.test');
    await admin.click('Save');
    await admin.confirm('Close');
    assert.deepEqual(await records(), [['wiki.elsewhere.test', SECOND]]);
  },

  async 'dns: a number field has its own message'(admin) {
    await admin.click('Add profile');
    await admin.fill('Group or tag', 'group:ops');
    await admin.fill('Name servers', FIRST);
    for (const number of ['-1', '1.5', '99999999999'])
      await expectRefusal(admin, 'Priority', number, 'Add profile', 'Enter a whole number');
    await admin.confirm('Cancel');
  },

  async 'services: the command for the default port makes a host'(admin) {
    await admin.click('Create service');
    await admin.fill('Name', 'wiki');
    await admin.confirm('Create service');
    const command = await admin.page.getByText(/^tailscale serve /).textContent();
    await clientSees('web', command.replace('tailscale ', ''), '');
    await admin.see('1 of 1 host healthy');
  },

  async 'access: the name of an approver can contain a space'(admin) {
    await admin.click('Make a group requestable');
    await admin.fill('Group', 'group:prod');
    await admin.fill('Approvers', 'group:Site Reliability@default');
    await admin.confirm('Save');
    const { groups } = await send(admin, 'GET /v1/access/group');
    assert.deepEqual(groups[0].approvers, ['group:Site Reliability@default']);
  },

  async 'access: a requestable group is not overwritten, by a second one or by an edit'(admin) {
    const stored = { requesters: [], approvers: ['group:leads'], maxDurationMs: 7_200_000, description: 'On call' };
    const read = async () =>
      (await send(admin, 'GET /v1/access/group')).groups.find(({ name }) => name === 'group:ops');
    await send(admin, 'PUT /v1/access/group/group:ops', stored);
    await admin.click('Make a group requestable');
    await expectRefusal(admin, 'Group', 'group:ops', 'Save', 'already requestable');
    await admin.confirm('Cancel');
    assert.partialDeepStrictEqual(await read(), stored);
    await choose(admin, 'group:ops', 'Edit');
    await send(admin, 'PUT /v1/access/group/group:ops', { ...stored, maxDurationMs: 60_000 });
    await admin.fill('Description', 'Pager');
    await admin.confirm('Save');
    assert.partialDeepStrictEqual(await read(), { ...stored, maxDurationMs: 60_000, description: 'Pager' });
  },

  async 'settings: the key lifetime is exact'(admin) {
    await send(admin, 'PATCH /v1/settings', { 'node.expiry': '36h' });
    await admin.see('1 day 12 hours');
    await admin.click('Edit key lifetime');
    await expectRefusal(admin, 'Lifetime', '99999d', 'Save', 'for “Lifetime”');
    await admin.fill('Lifetime', '12h');
    await admin.confirm('Save');
    await admin.see(/^12 hours/);
  },

  async 'settings: a reset changes one setting'(admin) {
    await send(admin, `PATCH ${V2}/settings`, {
      devicesApprovalOn: true,
      devicesAutoUpdatesOn: true,
      devicesKeyDurationDays: 9,
    });
    await admin.click('Use configuration file for key lifetime');
    await admin.confirm('Use configuration file');
    assert.partialDeepStrictEqual(await send(admin, `GET ${V2}/settings`), {
      devicesApprovalOn: true,
      devicesAutoUpdatesOn: true,
      devicesKeyDurationDays: 0,
    });
  },

  async 'settings: webhooks work with the default format, differ on one host, and show the result of a test'(admin) {
    const endpoint = await startEndpoint();
    const results = { up: 'The endpoint has accepted the test event.', down: /was not delivered.*500/ };
    for (const [path, result] of Object.entries(results)) {
      await createWebhook(admin, `${endpoint}/${path}`);
      await admin.page.getByRole('button', { name: new RegExp(`^Actions for .*/${path}`) }).click();
      await admin.page.getByRole('menuitem', { name: 'Send test event' }).click();
      await admin.click('Send test event');
      await admin.see(result);
      await admin.confirm('Close');
    }
  },

  async 'keys: a tag of a pre-auth key must be defined'(admin) {
    await admin.click('Create pre-auth key');
    await expectRefusal(admin, 'Tags', 'tag:web, tag:wbe', 'Create pre-auth key', 'does not define tag:wbe');
    await admin.confirm('Cancel');
  },

  async 'keys?tab=automation: the command after a rotation logs a node in'(admin) {
    const client = { keyType: 'client', description: 'Runners', scopes: ['auth_keys'], tags: ['tag:web'] };
    await send(admin, `PATCH ${V2}/settings`, { devicesApprovalOn: false });
    await send(admin, `POST ${V2}/keys`, client);
    await choose(admin, 'Runners', 'Rotate secret');
    await admin.click('Rotate secret');
    const command = await admin.page.getByText(/^tailscale up /).textContent();
    await admin.confirm('Close');
    await ask({ beginLogin: 'runner' });
    await clientSees('runner', `${command.replace('tailscale ', '').replaceAll("'", '')} --hostname=runner`, '');
    await clientSees('runner', 'status --json', '"BackendState": "Running"');
  },

  async 'policy: a draft outlasts a visit to another page, and closing the tab asks'(admin) {
    const { page } = admin;
    await admin.editPolicy((text) => `// Unsaved.\n${text}`);
    await admin.goTo('Users');
    await admin.click('Sign out');
    await admin.see('Discard the draft of the policy?');
    await admin.confirm('Cancel');
    const [question] = await Promise.all([page.waitForEvent('dialog'), page.close({ runBeforeUnload: true })]);
    assert.equal(question.type(), 'beforeunload');
    await question.dismiss();
    await admin.goTo('Policy');
    assert.match(await admin.policyText(), /Unsaved/);
    await admin.click('Discard');
    await admin.confirm('Discard');
    page.on('dialog', () => assert.fail('a tab without a draft asks'));
    await Promise.all([page.waitForEvent('close'), page.close({ runBeforeUnload: true })]);
  },
};

module.exports = async ({ open }) => {
  await setPolicy(POLICY);
  await ask({ join: ['web', ''] });
  await administer('nodes tag -i web -t tag:web');
  const admin = await open();
  await admin.signIn(await createKey());
  for (const [name, run] of Object.entries(CASES)) {
    await admin.visit(name.split(':')[0]);
    await run(admin, open).catch((error) => {
      error.stack = `${name}: ${error.stack}`;
      throw error;
    });
  }
};
