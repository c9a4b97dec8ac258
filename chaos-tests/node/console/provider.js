// Single sign-on is set up in the form: wrong input is kept and changes nothing, and the right one makes Alice the owner.
const assert = require('node:assert/strict');
const { administer } = require('./fixture');

module.exports = async ({ open }) => {
  const [admin, witness] = [await open(), await open()];
  await witness.followLinkCommand('apikeys link');
  await witness.goTo('Settings');
  await witness.click('Set up');
  await admin.followLinkCommand(await witness.linkCommand());
  await witness.confirm('Close');
  await admin.click('Connect provider');
  await wrongInput(admin);
  await admin.fill('Client ID', 'hydrascale');
  await admin.fill('Refresh interval', '1s');
  await admin.checkAxe('provider');
  await testLogin(admin, await open(), 'wrong');
  await admin.see('A login would be refused');
  assert.deepEqual((await administer('oidc show')).providers, []);

  await admin.click('Edit settings');
  await testLogin(admin, await open(), 'secret+of:the/tests');
  await admin.field('Make alice@example.com the owner').check();
  await admin.confirm('Use these settings');
  await admin.goTo('Settings');
  await admin.see('Stored in the cluster');
  await witness.see('Test login');

  const alice = await open();
  await alice.signInAs('alice');
  await alice.click('Continue');
  await alice.see('alice (owner)');
  assert.equal((await administer('users list')).length, 1);

  await administer('oidc remove');
  await witness.seeNo('Test login');
  await witness.see('Let users log in with your identity provider.');
};

async function wrongInput(admin) {
  const typed = { Issuer: 'http://127.0.0.1:9400', 'Client ID': 'unknown', 'Client secret': 'hush' };
  for (const field of Object.entries(typed)) await admin.fill(...field);
  for (const [label, value] of [
    ['Allowed domains', ''],
    ['Refresh interval', 'often'],
  ]) {
    await admin.fill(label, value);
    await admin.click('Test login');
    await admin.field(label).and(admin.page.locator('[aria-invalid=true]')).waitFor();
    assert.doesNotMatch(await admin.page.getByRole('dialog').innerText(), /--\w|refresh_interval/);
    await admin.fill('Allowed domains', 'example.com');
  }
  await admin.fill('Refresh interval', '');
  // The provider does not send the browser back from an unknown client, so the test never gets a report.
  for (const buttons of [['Edit settings'], ['Close', 'Connect provider']]) {
    await admin.click('Test login');
    await admin.see('Waiting for the login');
    for (const button of buttons) await admin.click(button);
    for (const [label, value] of Object.entries(typed)) assert.equal(await admin.field(label).inputValue(), value);
  }
}

async function testLogin(admin, tester, secret) {
  await admin.fill('Client secret', secret);
  await admin.click('Test login');
  await tester.page.goto(await admin.page.getByRole('link', { name: 'Log in at the provider' }).getAttribute('href'));
  await tester.page.getByRole('link', { name: 'Sign in with' }).click();
  await tester.fill('Username', 'alice');
  await tester.click('Login');
  await tester.see('Test finished');
}
