// Steps of sessions.js about nodes: their expiry, their table, and the deleted ones.
const assert = require('node:assert/strict');
const { send } = require('./company');
const { administer, ask, clientSees, register, setPolicy } = require('./fixture');
const { check } = require('./pages');

const DAY_MS = 86_400_000;

const nodes = async (admin) => (await send(admin, 'GET /v1/node')).nodes;
const expiryOf = async (admin, name) => (await nodes(admin)).find((node) => node.givenName === name).expiry;

async function setExpiry(admin, choice, day) {
  await admin.click('Key expiry');
  await admin.field('Expiry').selectOption({ label: choice });
  if (day) await admin.fill('Date', day);
}

async function extendedKey({ admin }) {
  await register(['kiosk1', 'kiosk2', 'kiosk3']);
  await admin.select('kiosk1');
  await setExpiry(admin, 'Expire on a date', '2001-02-03');
  await admin.click('Save');
  await check(admin, 'key expiry', [/This date has passed/]);
  const day = `${new Date().getFullYear() + 2}-02-03`;
  await admin.fill('Date', day);
  await admin.confirm('Save');
  const expiry = await expiryOf(admin, 'kiosk1');
  assert.equal(Date.parse(expiry), Date.parse(`${day}T23:59:59`));
  await admin.page.locator(`time[datetime="${expiry}"]`).waitFor();
  await admin.click('Key expiry');
  assert.equal(await admin.field('Date').inputValue(), day);
  await admin.confirm('Save');
  await setExpiry(admin, 'Extend by 30 days');
  await admin.confirm('Save');
  assert.equal(Date.parse(await expiryOf(admin, 'kiosk1')) - Date.parse(expiry), 30 * DAY_MS);
}

async function expiredNodeAmongAll({ admin }) {
  await administer('nodes expire kiosk2 --expiry 30d');
  await administer('nodes expire kiosk3');
  await admin.select();
  await admin.seeRow('kiosk3', 'Expired');
  await admin.field('Select all').check();
  await admin.answerQuestions(async () => {
    await setExpiry(admin, 'Never expire');
    await admin.click('Save');
    await admin.answer('Apply to all with these risks');
    assert.match(await admin.page.getByRole('alertdialog').locator('.notice.warn').innerText(), /kiosk3/);
    await admin.answer('Cancel');
    await admin.see('Not changed: kiosk3');
    await admin.confirm('Cancel');
  });
  assert.equal(await expiryOf(admin, 'kiosk2'), null);
  assert.ok(Date.parse(await expiryOf(admin, 'kiosk3')) < Date.now());
}

async function crowdedRow({ admin }) {
  const tags = ['tag:production-web', 'tag:monitoring', 'tag:eu-west'];
  await setPolicy(JSON.stringify({ tagOwners: Object.fromEntries(tags.map((tag) => [tag, []])) }));
  await administer('nodes rename -i kiosk2 warehouse-gateway-frankfurt-second-floor');
  await administer(`nodes tag -i warehouse-gateway-frankfurt-second-floor -t ${tags}`);
  await administer('nodes expire warehouse-gateway-frankfurt-second-floor');
  await admin.select();
  await check(admin, 'crowded row', [/warehouse.*Expired .*tag:eu-west.*tag:monitoring.*tag:production-web/]);
  await administer('nodes delete -i warehouse-gateway-frankfurt-second-floor');
}

async function deletedSearch({ admin }) {
  await administer('nodes delete -i kiosk1');
  for (const name of ['gone', 'left']) {
    await administer(`users create ${name}`);
    await administer(`users delete ${name}`);
  }
  for (const [kind, query, found, hidden] of [
    ['nodes', 'W', 'warehouse', 'kiosk1'],
    ['users', 'g', 'gone', 'left'],
  ]) {
    await admin.visit(`${kind}/deleted`);
    await admin.seeRow(hidden);
    await check(admin, `recently deleted ${kind}`, [/Restore/]);
    await admin.fill('Search', query);
    await admin.seeNo(hidden);
    await admin.see(`Deleted ${kind}`);
    await admin.seeRow(found);
  }
}

async function stolenOldEntry({ admin, serverUrl }) {
  await ask({ join: ['laptop', ''] });
  await administer('nodes delete -i laptop');
  const { key } = await administer('preauthkeys create -u 1');
  await clientSees(
    'laptop',
    `up --reset --force-reauth --login-server=${serverUrl} --auth-key=${key} --hostname=returned`,
    '',
  );
  await admin.visit('nodes/deleted');
  await admin.answerQuestions(async () => {
    await admin.click('Mark as stolen laptop');
    await admin.click('Mark as stolen');
    assert.match(await admin.page.getByRole('alertdialog').locator('.notice.warn').innerText(), /returned/);
    await admin.answer('Cancel');
    await admin.see('the change was not applied');
    await admin.confirm('Cancel');
  });
  assert.ok((await nodes(admin)).some((node) => node.givenName === 'returned'));
}

async function severalPages({ admin }) {
  await register(Array.from({ length: 120 }, (_, index) => `batch-${index + 1}`));
  await admin.select();
  const isPage = (response) => response.url().includes('/inventory?q=batch');
  const [response] = await Promise.all([admin.page.waitForResponse(isPage), admin.fill('Search', 'batch')]);
  assert.equal((await response.json()).nodes.length, 100);
  await admin.see('1 to 100 of 120');
  await administer('nodes delete batch-1');
  await admin.see('1 to 100 of 119');
  await admin.field('Select batch-99').check();
  const asksForSelected = (url) => url.searchParams.get('q')?.includes(' id:');
  await admin.page.route(asksForSelected, (route) => route.fulfill({ status: 500, json: { detail: 'no answer' } }));
  await admin.click('Next page');
  await admin.seeRow('batch-102');
  await admin.see(/The selected nodes of other pages could not be loaded/);
  await admin.page.unroute(asksForSelected);
  await admin.see(/, 1 selected/);
  await admin.field('Select batch-120').check();
  await admin.see(/, 2 selected/);
  await admin.page.reload();
  await admin.seeRow('batch-120');
  await admin.field('Select all').check();
  await admin.click('Select all 119');
  await admin.see(/119 selected/);
  await admin.fill('Search', 'batch -batch-99');
  await admin.see(/118 selected/);
  await admin.fill('Search', 'batch-12');
  await admin.see(/^2 of \d+ nodes, 2 selected/);
  await admin.click('Remove');
  await admin.confirm('Remove');
  await admin.see(/^0 of \d+ nodes/);
  assert.equal((await nodes(admin)).filter((node) => node.givenName.startsWith('batch-')).length, 117);
  await admin.visit('nodes?q=batch&page=junk');
  await admin.see('1 to 100 of 117');
  await admin.fill('Search', '');
  for (const { id, givenName } of await nodes(admin))
    if (givenName.startsWith('batch-')) await send(admin, `DELETE /v1/node/${id}`);
}

exports.nodeRows = [extendedKey, expiredNodeAmongAll, crowdedRow, deletedSearch, stolenOldEntry, severalPages];
