// A member removes a lost laptop, and gets ten seconds of access from an approver while the leader is killed.
const assert = require('node:assert/strict');
const { administer, ask, clientSees, createKey, leader, setPolicy } = require('./fixture');
const { check } = require('./pages');

const POLICY = `{
  "groups": {"group:prod": [], "group:leads": ["erin@"]},
  "tagOwners": {"tag:db": [], "tag:wiki": []},
  "postures": {"posture:managed": ["custom:managed == true"]},
  "grants": [
    {"src": ["autogroup:member"], "dst": ["tag:wiki"], "ip": ["*"]},
    {"src": ["autogroup:member"], "dst": ["tag:db"], "ip": ["80"], "srcPosture": ["posture:managed"]},
    {"src": ["group:prod"], "dst": ["tag:db"], "ip": ["*"]},
  ],
}`;
const ACCESS_MS = 10_000;
/** Time that a loaded machine may need to close a connection. */
const TOLERANCE_MS = 5000;

/** Waits for the end of the open connection, and returns the time of its last byte. */
const lastByte = () => ask('silence').then((ms) => Date.now() - ms);

module.exports = async ({ open }) => {
  await setPolicy(POLICY);
  for (const name of ['wiki', 'db']) {
    await ask({ join: [name, ''] });
    await administer(`nodes tag -i ${name} -t tag:${name}`);
  }
  const [member, approver, admin, refused] = [await open(), await open(), await open(), []];
  for (const name of ['lost', 'laptop']) await logIn(member, name, 'dave');
  for (const [person, account] of [
    [member, 'dave'],
    [approver, 'erin'],
  ]) {
    person.page.on('response', (response) => response.status() === 403 && refused.push(response.url()));
    await person.page.context().clearCookies();
    await person.enterAs(account);
    await person.see(`${account} (member)`);
  }
  await removeLaptop(member);
  await administer('settings set connection_logs.enabled true');
  await member.see('Exit nodes do not report where you connect');
  await administer('settings set connection_logs.internet_destinations true');
  await member.see('Exit nodes also report the addresses');
  await admin.signIn(await createKey());
  await declareGroup(admin);
  await request(member, approver);
  await useAccess(member, approver);
  await administer('settings set --member-page off');
  await member.see('turn on the member page');
  // A request may have been on its way when the page was turned off.
  assert.deepEqual(
    refused.filter((url) => !/\/(access|me)\//.test(url)),
    [],
  );
};

async function logIn(member, name, account) {
  await member.page.context().clearCookies();
  await member.page.goto(await ask({ beginLogin: name }));
  await member.page.getByRole('link', { name: 'Sign in with' }).click();
  await member.fill('Username', account);
  await member.click('Login');
  await member.click('Connect this device');
  await clientSees(name, 'status', 'wiki');
}

async function removeLaptop(member) {
  assert.deepEqual(await member.page.getByRole('navigation').getByRole('link').allInnerTexts(), [
    'My nodes',
    'Requests',
  ]);
  await check(member, 'my-nodes', [
    /My nodes .*lost: It does not meet .*Ask an administrator .*posture:managed.*lost\.tail\.test .*wiki\.tail\.test/,
  ]);
  assert.doesNotMatch(await member.page.innerText('body'), /db\.tail|alice/);
  await member.click('Add node');
  await member.see(`tailscale up --login-server=${member.serverUrl}`);
  await member.checkAxe('adding an own node');
  await member.confirm('Close');
  await ask({ connect: ['lost', 'wiki'] });
  await member.click('Actions for lost');
  await member.page.getByRole('menuitem', { name: 'Remove' }).click();
  const removedAt = Date.now();
  await member.confirm('Remove');
  assert.ok((await lastByte()) > removedAt - 1000, 'the connection had ended before');
  await member.seeNo('lost.tail.test');
}

async function declareGroup(admin) {
  await admin.goTo('Requests');
  await admin.click('Make a group requestable');
  await admin.fill('Group', 'group:prod');
  await admin.fill('Requesters', 'autogroup:member');
  await admin.fill('Approvers', 'group:leads');
  await admin.fill('Maximum duration', '8h');
  await admin.fill('Description', 'The production database');
  await admin.checkAxe('making a group requestable');
  await admin.confirm('Save');
  await admin.seeRow('group:prod', '8h', 'autogroup:member', 'group:leads');
  await admin.page.close();
}

async function request(member, approver) {
  await member.fill('To', 'db');
  await member.click('Check');
  await member.page.getByRole('link', { name: 'Request this access' }).click();
  await member.see('Shown to the approver');
  await member.fill('Reason', 'Repair the index of orders');
  await member.fill('Duration', '9h');
  await member.click('Request');
  await member.see('between 1 second and 8 hours');
  await member.fill('Duration', `${ACCESS_MS / 1000}s`);
  await member.confirm('Request');
  await member.seeRow('dave@example.com', 'Waiting', 'Withdraw');
  await approver.goTo('Requests');
  await check(approver, 'requests', [
    /Waiting for your decision .*dave@example\.com .*Repair the index .*Approve Deny/,
  ]);
}

async function useAccess(member, approver) {
  await approver.click('Approve group:prod for dave@example.com');
  await approver.see('10s, starting at approval');
  await approver.see('hosts db');
  await approver.seeNo('can outlast');
  await approver.confirm('Approve');
  await ask({ connect: ['laptop', 'db'] });
  const [[{ until }], victim] = [await administer('access list'), await leader()];
  await ask({ kill: victim });
  const end = Date.parse(until);
  assert.ok(Date.now() < end, 'the access has ended before the kill');
  const late = (await lastByte()) - end;
  await ask({ measured: ['last byte after the end of the access', `${late} ms`] });
  assert.ok(Math.abs(late) < TOLERANCE_MS, `the last byte came ${late} ms after the end`);
  await member.seeRow('group:prod', 'Ended', 'erin@example.com');
  const records = JSON.stringify(await administer('audit list --action access'));
  for (const action of ['request', 'approve', 'expire']) assert.ok(records.includes(`access.${action}`), records);
}
