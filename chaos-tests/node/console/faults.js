// Roles, invalid input, two administrators at one policy, and a replica without a quorum.
const assert = require('node:assert/strict');
const { POLICY, administer, ask, createKey, register, setPolicy } = require('./fixture');

const idOf = async (name) => (await administer('nodes list')).find((node) => node.name === name).id;

module.exports = async ({ open }) => {
  await register(['laptop', 'db']);
  await setPolicy(POLICY.replace(/ +"tests".*\n/, ''));
  await administer(`nodes tag -i ${await idOf('db')} -t tag:db`);
  await setPolicy(POLICY);
  const [key, admin] = [await createKey(), await open()];
  await roles(await open(), admin);
  await invalidInput(admin);
  const other = await open();
  await other.signIn(key);
  await aPageSettlesAfterAReloadDuringARequest(other);
  await aLateEditorLeavesTheFocus(other);
  await merge(admin, other);
  await other.page.close();
  await settings(admin);
  await users(admin);
  await signOut(admin);
  await limitedKey(await open());
  await history(open, key);
  await lostQuorum(await open(), await open(), key);
};

async function roles(auditor, admin) {
  await administer('settings set --member-page off');
  await auditor.signInAs('dave');
  await auditor.see('no administrator role');
  await auditor.page.context().clearCookies();
  await ask({ setGroups: ['erin', ['audit']] });
  await auditor.enterAs('erin');
  await auditor.see('erin (auditor)');
  await auditor.field('Select laptop').check();
  await auditor.see('1 selected');
  assert.deepEqual(await auditor.page.locator('.machine-selection button').allInnerTexts(), ['Export CSV']);
  await auditor.click('Actions for laptop');
  assert.deepEqual(await auditor.page.getByRole('menuitem').allInnerTexts(), ['Show access']);
  await auditor.page.close();

  await ask({ setGroups: ['carol', ['ops']] });
  await admin.enterAs('carol');
  await admin.see('carol (admin)');
  assert.doesNotMatch(admin.page.url(), /code=/);
  await admin.goTo('Keys');
  await admin.openTab('Sessions');
  await admin.seeRow('This session', 'carol');
}

/** Submits a value, and checks that it stays in its field, with the server's message. */
async function expectRefusal(admin, label, value, submit, message) {
  await admin.fill(label, value);
  await admin.click(submit);
  const field = admin.field(label).and(admin.page.locator('[aria-invalid=true]:focus'));
  assert.equal(await field.inputValue(), value);
  assert.match(await admin.page.locator(`[id="${await field.getAttribute('aria-describedby')}"]`).innerText(), message);
}

async function invalidInput(admin) {
  const cases = [
    ['Nodes', 'Rename', {}, 'Name', 'db', /db/],
    ['Nodes', 'Rename', {}, 'Name', '<b>a/b</b>', /name|label/],
    ['Nodes', 'Change address', { submit: 'Save' }, 'IPv4 address', '192.0.2.1', /192\.0\.2\.1/],
    ['Users', 'Create user', {}, 'Name', 'alice', /alice/],
    ['Keys', 'Create pre-auth key', {}, 'Tags', 'web', /tag:/],
    ['Keys', 'Create API key', {}, 'Scopes', 'everything', /everything/],
    ['DNS', 'Add record', { Name: 'wiki.example.com' }, 'Value', '10.1', /IPv4/],
    ['DNS', 'Add split domain', { Domain: 'corp.example.com' }, 'Addresses', 'nowhere', /nowhere/],
    ['DNS', 'Add profile', { 'Group or tag': 'group:dev' }, 'Split DNS', 'corp.example.com nowhere', /nowhere/],
    ['Services', 'Create service', { Name: 'wiki' }, 'Ports', 'tcp:none', /tcp:none/],
    ['Keys', 'Create OAuth client', {}, 'Scopes', 'everything', /everything/],
  ];
  for (const [page, button, { submit = button, ...others }, label, value, message] of cases) {
    await (page === 'Nodes' ? admin.select('laptop') : admin.goTo(page));
    if (button.includes('OAuth')) await admin.openTab('Automation');
    await admin.click(button);
    for (const other of Object.entries(others)) await admin.fill(...other);
    await expectRefusal(admin, label, value, submit, message);
    await admin.checkAxe(button);
    await admin.confirm('Cancel');
  }
  await admin.goTo('Audit log');
  await admin.click('Result');
  await admin.page.getByRole('menuitem', { name: 'Refused' }).click();
  await admin.see('tried to rename');
  await admin.goTo('Policy');
  await admin.fill('From', 'alice@');
  await expectRefusal(admin, 'To', 'nothing:22', 'Check', /nothing/);
  await admin.editPolicy((text) => text.replace('tcp:5432', 'tcp:5433'));
  await admin.see('test(s) failed');
  await admin.editPolicy((text) => text.replace('"src": ["group:dev"]', '"src": ["group:ops"]'));
  await admin.click('Line 6');
  assert.equal(await admin.useClipboard('copy'), '"group:ops"');
  await admin.checkAxe('errors of the policy');
  await admin.page.keyboard.press('Backspace');
  await admin.page.keyboard.type('"group:d');
  await admin.page.getByRole('option', { name: 'group:dev' }).click();
  await admin.see('test(s) failed');
  await admin.openTab('Grants');
  await admin.click('Add grant');
  await admin.fill('Sources', 'group:dev');
  await admin.fill('Destinations', 'tag:db');
  await expectRefusal(admin, 'Ports', 'tcp:99999', 'Add to draft', /99999/);
  await admin.fill('Ports', 'tcp:5432');
  await admin.confirm('Add to draft');
  await admin.see('its tests pass');
  await admin.openTab('Text');
  await admin.editPolicy((text) => text.replace('Developers', '\u202eDevelopers'));
  await admin.page.getByTitle('right-to-left override').waitFor();
  await admin.click('Discard');
  await admin.confirm('Discard');
}

/** Tests `Admin` itself. The console polls, so any script can leave a page while a request has no response. */
async function aPageSettlesAfterAReloadDuringARequest(admin) {
  const { page } = admin;
  await page.route('**/unanswered', () => {});
  await Promise.all([
    page.waitForRequest('**/unanswered'),
    page.evaluate(() => void fetch('unanswered').catch(() => {})),
  ]);
  await page.reload();
  await admin.see('Sign out');
  await admin.settle();
}

async function aLateEditorLeavesTheFocus(admin) {
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await admin.page.route('**/editor.js', (route) => released.then(() => route.continue()), { times: 1 });
  await admin.page.evaluate(() => (location.hash = '#/policy?line=6'));
  await admin.fill('From', 'ali');
  release();
  await admin.field('Policy text').waitFor();
  await admin.settle();
  await admin.page.keyboard.type('ce@');
  assert.equal(await admin.field('From').inputValue(), 'alice@');
}

async function merge(admin, other) {
  await other.goTo('Policy');
  await admin.editPolicy((text) => text.replace('"443"', '"8443"').replace('Developers', 'Engineers'));
  await admin.page.reload();
  await admin.click('Review changes');
  await other.editPolicy((text) => text.replace('"443"', '"80"').replace('"tag:web"', '"tag:www"'));
  await other.click('Review changes');
  await other.confirm('Save');
  await admin.click('Save');
  await admin.see('Another administrator has changed the policy');
  await admin.confirm('Cancel');
  await admin.see('It has 1 conflict.');
  await admin.checkAxe('merge');
  await admin.field('Conflict 1').selectOption('both');
  await admin.click('Merge into my draft');
  await admin.click('Review changes');
  await admin.checkAxe('review');
  await admin.fill('Comment', 'Open both ports');
  await admin.confirm('Save');
  await admin.seeNo('Review changes');
  assert.match(await admin.policyText(), /Engineers[^]*tag:www[^]*"8443"[^]*"80"/);
  await other.see('Engineers');

  await admin.openTab('History');
  await admin.seeRow('4', 'carol', 'Open both ports', 'Current');
  await admin.click('Compare version 2');
  await admin.confirm('Roll back');
  await admin.seeRow('5', 'carol', 'Current');
  await other.see('Developers');
  assert.equal(await other.policyText(), POLICY);
}

async function settings(admin) {
  await admin.select('db');
  await admin.click('Edit tags');
  await administer(`nodes tag -i ${await idOf('db')} -t tag:web`);
  await admin.confirm('Save');
  await admin.seeRow('tag:web');
  await admin.seeNo('tag:db');

  await admin.goTo('DNS');
  await admin.click('Add split domain');
  await admin.fill('Domain', 'corp.example.com');
  await admin.fill('Addresses', '10.1.0.53');
  await admin.confirm('Add split domain');
  await admin.click('Add search domain');
  await admin.fill('Domain', 'office.example.com');
  await admin.confirm('Add search domain');
  await admin.seeRow('office.example.com');
  await admin.seeRow('corp.example.com', '10.1.0.53');
  await admin.see('Overrides the configuration file');
  await admin.click('Use configuration file');
  await admin.confirm('Use configuration file');
  await admin.seeNo('corp.example.com');

  await admin.goTo('Cluster');
  const { leader, members } = await administer('cluster status');
  const { name } = members.find((member) => member.id !== leader);
  await admin.click(`Actions for ${name}`);
  await admin.page.getByRole('menuitem', { name: 'Drain' }).click();
  await admin.confirm('Drain');
  await admin.see(`${name} is drained`);
  await admin.click('Undrain');
  await admin.confirm('Undrain');
  await admin.click(`Actions for ${name}`);
  await admin.page.getByRole('menuitem', { name: 'Make leader' }).click();
  await admin.confirm('Make leader');
  await admin.see(`${name} became the leader`);
}

async function users(admin) {
  await admin.goTo('Users');
  await admin.click('Actions for erin');
  await admin.page.getByRole('menuitem', { name: 'Suspend' }).waitFor();
  assert.equal(await admin.page.getByRole('menuitem', { name: 'Set role' }).count(), 0, 'the provider sets the role');
  await admin.page.keyboard.press('Escape');
  await admin.click('Actions for alice');
  await admin.page.getByRole('menuitem', { name: 'Invite' }).click();
  await admin.click('Create invitation');
  await admin.see('--auth-key=hskey-auth-');
  await admin.confirm('Close');
}

/** No page requests what the server refuses to a key that is limited to a user and a tag. */
async function limitedKey(admin) {
  const refused = [];
  admin.page.on('response', (response) => response.status() === 403 && refused.push(response.url()));
  await admin.signIn(await administer('apikeys create --scope devices:core,auth_keys,user:1,tag:web'));
  await admin.page.getByRole('link', { name: 'laptop', exact: true }).first().click();
  for (const page of ['Routes', 'Logins', 'Keys']) {
    await admin.settle();
    await admin.goTo(page);
  }
  await admin.click('Create pre-auth key');
  await admin.page.getByLabel('Preapproved').check();
  await admin.click('Create pre-auth key');
  await admin.see('New pre-auth key');
  assert.deepEqual(refused, []);
  await admin.page.close();
}

async function signOut(admin) {
  const tab = await admin.page.context().newPage();
  await tab.goto(`${admin.serverUrl}/console`);
  await tab.getByText('carol (admin)').waitFor();

  await admin.page.context().setOffline(true);
  await admin.see('The replica is not responding.');
  await admin.click('Sign out');
  await admin.see('The key was not revoked');
  await admin.confirm('Cancel');
  await admin.page.context().setOffline(false);

  await Promise.all([admin.page.waitForEvent('load'), admin.click('Sign out')]);
  await admin.see('Use single sign-on');
  await tab.getByText('Sign in to Hydrascale').waitFor();
  await tab.close();
  await admin.fill('API key', 'hskey-api-wrong');
  await expectRefusal(admin, 'API key', 'hskey-api-wrong', 'Sign in', /key/);
  assert.match(JSON.stringify(await administer('audit list --action session.delete')), /carol/);
  await admin.page.close();
}

/** A new tab shows traffic and an outage from before it was opened, even on the replica that was killed. */
async function history(open, key) {
  const openAt = async (replica) => {
    const tab = await open();
    await tab.signIn(key, `http://10.99.0.${11 + replica}:8080`);
    await tab.goTo('Cluster');
    return tab;
  };
  const traffic = (tab) => tab.page.locator('.relayed [aria-label^="up to"]:not([aria-label="up to 0 B/s"])').first();
  const witnesses = [await openAt(0), await openAt(1)];
  await ask({ join: ['receiver', ''] });
  // Only the first packets between two clients are relayed, and the history has a gap if the whole host stalls.
  for (let round = 1; ; round += 1) {
    await ask({ join: [`sender${round}`, ''] });
    await ask({ expect: [`sender${round}`, 'ping -c 1 --until-direct=false receiver', 'pong'] });
    const waits = await Promise.allSettled(
      witnesses.map((witness) => traffic(witness).waitFor({ timeout: round * 15_000 })),
    );
    if (waits.every((wait) => wait.status === 'fulfilled')) break;
    assert.ok(round < 6, 'the page shows no relayed traffic');
  }
  await ask({ kill: 2 });
  for (const witness of witnesses) {
    await witness.see('c stopped responding');
    await witness.page.close();
  }
  await ask({ start: 2 });
  const tab = await openAt(2);
  await tab.see('c stopped responding');
  await tab.see('c came back online');
  await tab.see('became the leader');
  await traffic(tab).waitFor();
  await tab.page.close();
  assert.ok((await administer('cluster history')).events.some(({ text }) => text === 'c stopped responding'));
}

async function lostQuorum(admin, direct, key) {
  await ask({ routeTo: [0] });
  await admin.signIn(key);
  await direct.signIn(key, 'http://10.99.0.11:8080');
  await admin.seeRow('laptop');
  await ask({ cutOff: 0 });
  await admin.see('The console was last updated');
  await ask({ routeTo: [0, 1, 2] });
  await admin.page.getByRole('link', { name: 'Cluster: 1 replica down' }).click();
  await admin.see('is not responding. Start it, or replace it');
  await admin.seeNo('The console was last updated');

  await direct.see('The replica has no quorum.');
  await direct.see(/The console was last updated \d+ (second|minute)s? ago/);
  await direct.seeRow('laptop');
  await direct.checkAxe('outage');
  await direct.click('Actions for laptop');
  await direct.page.getByRole('menuitem', { name: 'Rename' }).click();
  await direct.fill('Name', 'notebook');
  await direct.click('Rename');
  await direct.click('Cancel');
  await direct.see('The change may have been made');
  const link = direct.page.getByRole('link', { name: 'Continue on another replica' });
  assert.equal(await link.getAttribute('href'), `${admin.serverUrl}/console`);
  await direct.page.reload();
  await direct.page.getByRole('link', { name: 'View the cluster status' }).click();
  await direct.see('The replica has no quorum.');
  await direct.see('No quorum, changes are blocked');
  await direct.see('Replica a can reach 1 of 3 voters');
  await direct.seeRow('Unreachable', 'Voter');
  await direct.page.evaluate(() => sessionStorage.clear());
  await direct.page.reload();
  await direct.see('The server is not ready');
  await direct.seeNo('Unreachable');
}
