// Sessions that lack rights, lose them, or could give them up, and what each of them sees.
const assert = require('node:assert/strict');
const { send } = require('./company');
const { administer, ask, createKey } = require('./fixture');
const { check } = require('./pages');
const { userSteps } = require('./sessions-users');
const { nodeRows } = require('./sessions-nodes');

/** The console probes once a second, and reads its settings at least every five. */
const SETTINGS = '**/console/settings';

module.exports = async ({ open, serverUrl }) => {
  const admin = await open();
  await admin.signIn(await createKey());
  const steps = [
    skipLink,
    hiddenActions,
    secondTailnet,
    foreignTailnet,
    ...nodeRows,
    ...userSteps,
    suspension,
    endedSession,
    lockouts,
    outageBar,
  ];
  for (const step of steps) await step({ admin, open, serverUrl });
};

async function skipLink({ admin }) {
  await admin.visit('users');
  await admin.page.reload();
  await admin.see('Create user');
  await admin.page.keyboard.press('Tab');
  assert.equal(await admin.page.locator(':focus').innerText(), 'Skip to content');
  await admin.page.keyboard.press('Enter');
  await admin.page.locator('main:focus').waitFor();
  assert.match(admin.page.url(), /#\/users$/);
}

async function hiddenActions({ open }) {
  const reader = await open();
  await reader.followLinkCommand('apikeys link --scope users:read');
  await reader.page.getByText('Some actions are hidden').click();
  await check(reader, 'hidden actions', [/Users .*requires the scope users,/]);
  await reader.followLinkCommand(await reader.linkCommand());
  await reader.page.waitForURL(/#\/users$/);
  await reader.settle();
  assert.match(await reader.page.innerText('body'), /Replace this session/);
  await reader.confirm('Use the link');
  await reader.see('Create user');
  await reader.page.close();
}

async function endedSession({ open }) {
  const person = await signInAs(open, 'uma', 'member');
  await administer('users delete uma');
  await person.see('Sign in to Hydrascale');
  assert.match(await person.page.getByRole('alert').innerText(), /^Your session has ended/);
  await person.page.close();
}

async function secondTailnet({ admin, open }) {
  await admin.visit('tailnets');
  const operator = await open();
  await operator.followLinkCommand(await admin.linkCommand());
  await operator.goTo('Tailnets');
  await operator.click('Create tailnet');
  await operator.fill('Name', 'acme');
  await operator.confirm('Create tailnet');

  const switcher = operator.page.getByRole('button', { name: 'Tailnet: default' });
  await switcher.press('ArrowUp');
  await switcher.press('Enter');
  await operator.page.keyboard.press('ArrowDown');
  await operator.page.keyboard.press('Escape');
  assert.doesNotMatch(operator.page.url(), /acme/);
  await operator.switchTo('acme');
  await closedTailnet(operator);
  await operator.page.close();
}

async function closedTailnet(operator) {
  await administer('--tailnet acme users create bob');
  for (const [command, state] of Object.entries({ suspend: 'suspended', delete: 'deleted' })) {
    await operator.goTo('Users');
    await operator.click('Create user');
    await administer(`tailnets ${command} acme`);
    await operator.see(`The tailnet acme is ${state}.`);
    await operator.page.getByRole('dialog').waitFor({ state: 'detached' });
    await check(operator, 'closed tailnet', [/read-only.* Users .*bob/]);
    for (const page of ['Users', 'Nodes', 'Keys', 'DNS', 'Services', 'Requests', 'Settings']) {
      await operator.goTo(page);
      await operator.settle();
      const offered = operator.page
        .locator('main')
        .getByRole('button', { name: /^(Create|Add|Actions|Invite|Make|Change|Edit)/ });
      assert.deepEqual(await offered.allInnerTexts(), [], page);
    }
    await administer('tailnets restore acme');
    await operator.seeNo(`is ${state}.`);
  }
}

async function foreignTailnet({ open, serverUrl }) {
  const stranger = await open();
  await stranger.signIn(await createKey());
  await stranger.page.goto(`${serverUrl}/t/acme/console`);
  await stranger.see('Your session has no rights in the tailnet acme.');
  await stranger.field('API key').waitFor();
  await check(stranger, 'no rights', [/apikeys link --scope all --tailnet acme.* create --tailnet acme/]);
  // The next request for the settings shows that several rounds have passed.
  const probes = [];
  stranger.page.on('request', (request) => request.url().endsWith('/session') && probes.push(request.url()));
  await stranger.page.waitForRequest(SETTINGS);
  assert.deepEqual(probes, []);
  await stranger.seeNo('not responding');

  const tenant = await open();
  await tenant.followLinkCommand(await stranger.linkCommand());
  await tenant.goTo('Users');
  await tenant.seeRow('bob');
  await administer('tailnets suspend acme');
  await tenant.see(/suspended/);
  await tenant.seeNo('not responding');
  await tenant.page.close();
  await stranger.page.getByRole('link', { name: 'Return to your own tailnet' }).click();
  await stranger.see('Sign out');
  await stranger.page.close();
}

async function signInAs(open, account, role) {
  const person = await open();
  await person.enterAs(account);
  await person.see(`${account} (member)`);
  if (role !== 'member') await administer(`users role set ${account} ${role}`);
  await person.see(`${account} (${role})`);
  return person;
}

async function suspension({ open }) {
  for (const [account, role, page] of [
    ['mia', 'member', 'My nodes'],
    ['noah', 'admin', 'Users'],
  ]) {
    const person = await signInAs(open, account, role);
    await person.goTo(page);
    await administer(`users suspend ${account}`);
    await person.see('Your account is suspended');
    await person.see('an administrator has suspended the account');
    assert.doesNotMatch(await person.page.innerText('main'), /member page|permission|scope/);
    await check(person, 'suspended', [/Ask an administrator to restore it/]);
    await administer(`users restore ${account}`);
    await person.page.getByRole('heading', { name: page, level: 1 }).waitFor();
    await person.settle();
    assert.equal(await person.page.getByRole('alert').count(), 0);
    await person.page.close();
  }
}

async function lockouts({ admin, open }) {
  const owner = await signInAs(open, 'olga', 'owner');
  await administer('users create zoe');
  const users = async () => (await send(admin, 'GET /v1/user')).users;
  const { key } = await administer('preauthkeys create -u olga');
  await ask({ register: [key, ['olgas-laptop']] });
  await admin.visit('users');
  await admin.seeRow('olga', /owner\s*1/);
  await admin.answerQuestions(async () => {
    await admin.choose('Actions for olga', 'Delete');
    await admin.click('Delete');
    await admin.see('Leave the tailnet without an owner?');
    await admin.click('Cancel');
    await admin.see('the change was not applied');
    await admin.confirm('Cancel');
  });
  assert.equal((await send(admin, 'GET /v1/node?user=olga')).nodes.length, 1);

  await owner.goTo('Users');
  await owner.answerQuestions(async () => {
    await owner.choose('Actions for olga', 'Set role');
    await owner.field('Role').selectOption('member');
    await owner.click('Set role');
    await owner.see('Give up your own access?');
    await check(owner, 'lockout', [/you lose your own access.* loses its last owner/]);
    await owner.click('Cancel');
    await owner.see('the change was not applied');
    await owner.confirm('Cancel');
    assert.equal((await users()).find(({ name }) => name === 'olga').role, 'owner');

    await owner.seeRow('zoe');
    await owner.click('Select all');
    await owner.click('Suspend');
    await owner.click('Suspend');
    await owner.see('Give up your own access?');
    assert.ok((await users()).find(({ name }) => name === 'zoe').suspendedBy === undefined);
    await owner.click('Give up my access');
    const apply = owner.page.getByRole('alertdialog').getByRole('button', { name: 'Apply', exact: true });
    const suspended = owner.page.getByText('Your account is suspended');
    for (;;) {
      await apply.or(suspended).first().waitFor();
      if (await suspended.isVisible()) break;
      await owner.answer('Apply');
    }
    assert.ok((await users()).every((user) => user.suspendedBy));
  });
  await owner.see('Your account is suspended');
  await owner.page.close();
}

async function outageBar({ admin }) {
  const { page } = admin;
  await page.setViewportSize({ width: 390, height: 760 });
  await admin.visit('cluster');
  await admin.see('Replicas');
  await page.context().setOffline(true);
  await admin.see('The replica is not responding.');
  const overlap = await page.evaluate(() => {
    scrollTo(0, document.documentElement.scrollHeight);
    const [last, bar] = ['main > :last-child', '.outage'].map((part) =>
      document.querySelector(part).getBoundingClientRect(),
    );
    return last.bottom - bar.top;
  });
  assert.ok(overlap <= 0, `the bar covers ${overlap} pixels of the page`);
}
