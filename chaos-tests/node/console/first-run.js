// The first minutes with the console: the link of the demo, two devices and a policy, and a killed leader.
const assert = require('node:assert/strict');
const { send } = require('./company');
const { FIRST_POLICY, ask, clientSees, createKey, leader } = require('./fixture');
const { checkSchemas } = require('./schemas');

module.exports = async ({ open }) => {
  await aLinkSignsInOnce(open);
  const admin = await open();
  await checkSchemas(admin);
  await admin.signIn(await createKey());
  await firstRun(admin);
  await admin.checkAxe('nodes');
  await ask({ kill: await leader() });
  await admin.select('db');
  await admin.click('Rename');
  await admin.fill('Name', 'postgres');
  await admin.confirm('Rename');
  await clientSees('laptop', 'status', 'postgres');
};

async function createLink({ page, serverUrl }) {
  const { key } = await send({ page, serverUrl, key: await createKey() }, 'POST /v1/apikey/link', {});
  return `${serverUrl}/console#/sign-in?once=${key}`;
}

/** The link of the demo. */
async function aLinkSignsInOnce(open) {
  const [first, second] = [await open(), await open()];
  const link = await createLink(first);
  await first.page.goto(`${first.serverUrl}/console`);
  await first.see('Sign in to Hydrascale');
  await aLinkWaitsForAQuorum(first, link);
  await first.see('Sign out');
  assert.ok(!first.page.url().includes('once='));
  await aLinkReplacesASession(first);
  await aLateAnswerOfAnotherTabKeepsTheLink(first);
  await aLinkAsksAlthoughNoOtherTabAnswers(first);
  await second.page.goto(link);
  await second.see('the link was already used');
  for (const admin of [first, second]) await admin.page.close();
}

async function aLinkWaitsForAQuorum(admin, link) {
  await admin.page.route('**/api/v1/session', (route) => route.fulfill({ status: 503, json: {} }));
  await admin.page.goto(link);
  await admin.see('Waiting for the server');
  await admin.page.unrouteAll({ behavior: 'wait' });
}

async function aLinkReplacesASession(admin) {
  const old = await admin.page.evaluate(() => sessionStorage.getItem('hydrascale.key'));
  await admin.page.goto(await createLink(admin));
  await admin.confirm('Use the link');
  const headers = { Authorization: `Bearer ${old}` };
  assert.equal((await admin.page.request.get(`${admin.serverUrl}/api/v1/session`, { headers })).status(), 401);
  await admin.see('Sign out');
}

async function aLateAnswerOfAnotherTabKeepsTheLink({ page, serverUrl }) {
  const tab = await page.context().newPage();
  await tab.addInitScript(() => (BroadcastChannel.prototype.postMessage = () => {}));
  await tab.goto(await createLink({ page, serverUrl }));
  await tab.getByText('You opened a sign-in link').waitFor();
  await page.evaluate(() => new BroadcastChannel('hydrascale').postMessage({ kind: 'ask' }));
  await tab.getByText('Replace this session?').waitFor();
  await tab.close();
}

async function aLinkAsksAlthoughNoOtherTabAnswers({ page, serverUrl }) {
  const tab = await page.context().newPage();
  // As if the browser had frozen the other tabs.
  await tab.addInitScript(() => (BroadcastChannel.prototype.postMessage = () => {}));
  await tab.goto(await createLink({ page, serverUrl }));
  await tab.getByRole('button', { name: 'Use the link' }).click();
  await tab.getByText('Sign out').waitFor();
  await tab.close();
}

/** From the empty cluster to the clients laptop and db and a policy, without the command line. */
async function firstRun(admin) {
  for (const [name, button] of Object.entries({ laptop: 'Add first node', db: 'Add second node' })) {
    await admin.click(button);
    await admin.click('Create key');
    const command = await admin.page.getByText(/^sudo tailscale up .*--auth-key/).innerText();
    await admin.see('Waiting for the node');
    await ask({ beginLogin: name });
    await clientSees(name, `${command.replace('sudo tailscale ', '')} --hostname=${name}`, '');
    await admin.see(`${name} is connected`);
    await admin.confirm('Close');
  }
  await clientSees('laptop', 'status', 'db');
  await admin.page.getByRole('link', { name: 'Write policy' }).click();
  await admin.editPolicy(() => FIRST_POLICY);
  await admin.click('Review changes');
  await admin.confirm('Save');
  await admin.goTo('Nodes');
  await admin.see('5 of 6 done');
}
