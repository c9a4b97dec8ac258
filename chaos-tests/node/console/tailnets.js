// An operator creates a tailnet and switches to it. Its administrator sees nothing of the cluster.
const assert = require('node:assert/strict');
const { send } = require('./company');
const { administer, ask } = require('./fixture');
const { check } = require('./pages');

const links = (admin) => admin.page.getByRole('navigation').getByRole('link').allInnerTexts();

module.exports = async ({ open, serverUrl }) => {
  const [operator, tenant] = [await open(), await open()];
  await ask({ join: ['laptop', ''] });
  await operator.signIn(await administer('apikeys create --scope all --scope tailnets'));
  assert.doesNotMatch(await operator.page.getByRole('navigation').innerText(), /default/);
  await administer('tailnets create staging');
  await create(operator);
  await administer('--tailnet acme users create bob');
  await switchTo(operator, 'acme');
  await tenant.signIn(await administer('--tailnet acme apikeys create'), `${serverUrl}/t/acme`);
  await takeOver(operator);
  await visitAll(tenant);
  await operator.switchTo('default');
  await remove(operator);
  await tenant.field('API key').waitFor();
  await release(operator);
  await signOutElsewhere(await open(), serverUrl);
};

async function signOutElsewhere(operator, serverUrl) {
  const creator = await administer('apikeys create --scope all --scope tailnets');
  const link = await send({ page: operator.page, serverUrl, key: creator }, 'POST /v1/apikey/link', {});
  await operator.page.goto(`${serverUrl}/console#/sign-in?once=${link.key}`);
  await operator.switchTo('staging');
  const key = await operator.page.evaluate(() => sessionStorage.getItem('hydrascale.key'));
  const headers = { Authorization: `Bearer ${key}` };
  const status = async () => (await operator.page.request.get(`${serverUrl}/api/v1/session`, { headers })).status();
  assert.equal(await status(), 200);
  await Promise.all([operator.page.waitForEvent('load'), operator.click('Sign out')]);
  assert.equal(await status(), 401);
}

async function create(operator) {
  await operator.goTo('Tailnets');
  await operator.click('Create tailnet');
  await operator.fill('Name', 'acme');
  await operator.confirm('Create tailnet');
  await operator.click('Actions for acme');
  await operator.page.getByRole('menuitem', { name: 'Edit quotas' }).click();
  assert.doesNotMatch(await operator.page.getByRole('dialog').innerText(), /_/);
  await operator.fill('Nodes', '50');
  await operator.confirm('Save');
  await check(operator, 'tailnets', [/Tailnets .*acme .*acme\.ts\.internal .*0 of 50 .*default .*staging/]);
}

async function switchTo(operator, name) {
  await operator.switchTo(name);
  await operator.goTo('Users');
  await operator.seeRow('bob');
  await operator.seeNo('alice');
}

async function takeOver(operator) {
  const { id } = await administer('--tailnet acme oauth-clients create --scope dns --user bob');
  await operator.click('Actions for bob');
  await operator.page.getByRole('menuitem', { name: 'Suspend' }).click();
  await operator.answerQuestions(async () => {
    await operator.click('Suspend');
    await operator.see(`until someone takes them over: OAuth client ${id}`);
    await operator.click('Apply');
  });
  await operator.field(`OAuth client ${id}`).check();
  await operator.checkAxe('take-over');
  await operator.click('Take over');
  await operator.see(`hskey-client-${id}-`);
  await operator.confirm('Close');
}

async function visitAll(tenant) {
  const refused = [];
  tenant.page.on('response', (response) => response.status() >= 400 && refused.push(response.url()));
  const names = await links(tenant);
  assert.doesNotMatch(names.join(), /Cluster|Tailnets/);
  for (const name of names) {
    await tenant.page.getByRole('navigation').getByRole('link', { name, exact: true }).click();
    await tenant.settle();
    assert.doesNotMatch(await tenant.page.innerText('body'), /tail\.test|staging/);
  }
  assert.deepEqual(refused, []);
  await tenant.goTo('Audit log');
  await tenant.see('operator');
}

async function remove(operator) {
  await operator.goTo('Tailnets');
  await operator.click('Actions for acme');
  await operator.page.getByRole('menuitem', { name: 'Delete' }).click();
  await operator.fill('Tailnet name', 'staging');
  await operator.click('Delete');
  await operator.see('type acme');
  await operator.fill('Tailnet name', 'acme');
  await operator.confirm('Delete');
  await operator.seeRow('acme', 'Deleted');
}

async function release(operator) {
  await administer('tailnets delete acme --now');
  await operator.see('Reserved names');
  await operator.click('Release');
  await operator.confirm('Release name');
  await administer('tailnets create acme');
}
