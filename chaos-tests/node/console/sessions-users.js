// Steps of sessions.js about users: their page, and those who are created before their first sign-in.
const assert = require('node:assert/strict');
const { send } = require('./company');
const { administer } = require('./fixture');
const { check } = require('./pages');

const LINK = 'Link at the first sign-in';

const users = async (admin) => (await send(admin, 'GET /v1/user')).users;

async function signIn(open, account, expected) {
  const person = await open();
  await person.enterAs(account);
  await person.see(expected);
  await person.page.close();
}

async function pendingLink({ admin, open }) {
  await admin.goTo('Users');
  await admin.click('Create user');
  await admin.fill('Name', 'pat');
  await admin.fill('Email', 'not-an-email');
  await admin.click('Create user');
  await admin.field('Email').and(admin.page.locator('[aria-invalid=true]')).waitFor();
  await admin.fill('Email', 'pat@example.com');
  assert.ok(await admin.field(LINK).isChecked());
  await admin.confirm('Create user');
  await admin.seeRow('pat', 'Link pending');
  const before = await users(admin);
  await signIn(open, 'pat', 'pat (member)');
  const after = await users(admin);
  assert.equal(after.length, before.length);
  assert.equal(
    after.find((user) => user.providerId.endsWith('/pat')).id,
    before.find((user) => user.name === 'pat').id,
  );
}

async function laterLink({ admin, open }) {
  await admin.click('Create user');
  await admin.fill('Name', 'quinn');
  await admin.fill('Email', 'quinn@example.com');
  await admin.confirm('Create user');
  await admin.choose('Actions for quinn', 'Cancel pending link');
  await admin.confirm('Remove the link');
  await signIn(open, 'quinn', /quinn Example \(user \d+\) \(member\)/);
  const before = await users(admin);
  const [local, account] = [before.find((user) => user.name === 'quinn'), before.at(-1)];
  await admin.seeRow(`quinn Example (user ${account.id})`);
  assert.doesNotMatch(await admin.page.innerText('main'), /http/);

  await admin.choose('Actions for quinn', 'Link account');
  await admin.field('Account').selectOption(`user:${account.id}`);
  await admin.click('Preview');
  await check(admin, 'link', [/quinn takes over the account and 0 nodes of user \d+, /]);
  assert.equal((await users(admin)).length, before.length);
  await admin.confirm('Link');
  const after = await users(admin);
  assert.equal(after.length, before.length - 1);
  assert.equal(after.find((user) => user.id === local.id).providerId, account.providerId);
}

async function noLinkWithoutTheScope({ open }) {
  const limited = await open();
  await limited.signIn(await administer('apikeys create --scope users'));
  await limited.click('Create user');
  await limited.field('Email').waitFor();
  assert.equal(await limited.field(LINK).count(), 0);
  await limited.page.close();
}

async function pageOfOneUser({ admin }) {
  const { id } = (await users(admin)).find((user) => user.name === 'pat');
  const { key } = await administer(`preauthkeys create -u ${id}`);
  await admin.visit(`users/${id}`);
  const wholeLists = [];
  const record = (request) => {
    const { pathname, searchParams } = new URL(request.url());
    const isList = /\/(user|users|group|apikey|preauthkey)$/.test(pathname);
    if (isList && !searchParams.has('user') && !searchParams.has('id')) wholeLists.push(pathname);
  };
  admin.page.on('request', record);
  await admin.page.reload();
  await admin.see(new RegExp(key.slice(0, 'hskey-auth-'.length + 8)));
  await admin.see('API keys and sessions');
  await admin.settle();
  admin.page.off('request', record);
  assert.deepEqual(wholeLists, []);
  await administer('users suspend pat');
  await admin.see('Its owner is suspended.');
  await administer('users restore pat');
  for (const unknown of ['0', '99999', 'pat']) {
    await admin.visit(`users/${unknown}`);
    await admin.see('This user does not exist or was deleted');
  }
}

exports.userSteps = [pendingLink, laterLink, noLinkWithoutTheScope, pageOfOneUser];
