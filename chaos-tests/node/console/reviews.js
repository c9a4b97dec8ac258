// Two members without a role review access. An administrator applies and undoes a removal, which an auditor then finds
// in the history of a tag.
const assert = require('node:assert/strict');
const fs = require('node:fs');
const { send } = require('./company');
const { administer, ask, createKey, register, setPolicy } = require('./fixture');
const { check } = require('./pages');

const POLICY = `{
  "groups": {"group:dev": ["ann@", "bob@", "dave@"]},
  "tagOwners": {"tag:db": [], "tag:wiki": []},
  "grants": [
    {"src": ["group:dev"], "dst": ["tag:db"], "ip": ["tcp:5432"]},
    {"src": ["carl@"], "dst": ["tag:wiki"], "ip": ["tcp:443"]},
  ],
}`;
/** A spreadsheet must not run it, and a page must not render it. */
const COMMENT = '=1+1 <b>left the team</b>';

module.exports = async ({ open }) => {
  const [admin, dave, erin, auditor, refused] = [await open(), await open(), await open(), await open(), []];
  for (const { page } of [admin, dave, erin, auditor])
    page.on('response', (response) => response.status() === 403 && refused.push(response.url()));
  await ask({ setGroups: ['olga', ['audit']] });
  await Promise.all([dave.enterAs('dave'), erin.enterAs('erin'), createKey().then((key) => admin.signIn(key))]);
  await fillTailnet(admin);
  await start(admin);
  await decide(dave, erin);
  await applyAndUndo(admin);
  await exportReview(erin);
  for (const { page } of [admin, dave, erin]) await page.close();
  await auditor.enterAs('olga');
  await exportHistory(auditor);
  assert.deepEqual(refused, []);
};

async function fillTailnet(admin) {
  for (const name of ['ann', 'bob', 'carl']) await send(admin, 'POST /v1/user', { name });
  await setPolicy(POLICY);
  await register(['db', 'wiki']);
  for (const name of ['db', 'wiki']) await administer(`nodes tag -i ${name} -t tag:${name}`);
}

async function downloaded(person, button) {
  const [download] = await Promise.all([person.page.waitForEvent('download'), person.click(button)]);
  return fs.readFileSync(await download.path(), 'utf8');
}

const link = (person, name) => person.page.getByRole('main').getByRole('link', { name });

async function start(admin) {
  await admin.goTo('Reviews');
  await admin.click('Start review');
  await admin.fill('Name', 'Production');
  for (const subject of ['group:dev', 'tag:wiki']) await admin.click(subject);
  await admin.fill('Reviewers', 'dave, er');
  await admin.page.getByRole('dialog').getByRole('button', { name: 'Start review' }).click();
  await admin.see('No single user has the name er.');
  await admin.click('erin');
  await admin.field('Repeat every quarter').check();
  await check(admin, 'review-start', [/Start an access review/]);
  await admin.confirm('Start review');
  await admin.see('4 of 4 items undecided');
  await admin.see('Next review');
}

async function decide(dave, erin) {
  await check(dave, 'review-member', [/Waiting for your review .*Production .*4 of 4 items undecided/]);
  await link(dave, 'Production').click();
  await dave.seeRow('dave', 'Your own access');
  await dave.seeRow('bob', 'Can connect to tag:db on tcp:5432');
  await dave.click('Remove group:dev for bob');
  await dave.fill('Comment', COMMENT);
  await dave.confirm('Remove');
  await dave.field('Select tag:wiki for carl').check();
  await dave.click('Remove 1 item');
  await dave.confirm('Remove');
  await check(dave, 'review-open', [/Production .*2 of 4 items undecided .*bob .*Remove by dave/]);
  // The decisions of another reviewer are not selected.
  await erin.goTo('Reviews');
  await link(erin, 'Production').click();
  await erin.see('2 of 4 items undecided');
  await erin.click('Select all');
  await erin.click('Keep 2 items');
  await erin.confirm('Keep');
  await erin.click('Finish review');
  await erin.confirm('Finish review');
  await dave.see('An administrator has yet to apply 1 removal.');
  assert.equal(await dave.page.getByRole('button', { name: /^(Keep|Remove|Reset|Apply)/ }).count(), 0);
}

async function applyAndUndo(admin) {
  const hasBob = async () => (await send(admin, 'GET /v1/policy')).policy.includes('bob@');
  await admin.click('Apply removals');
  await admin.seeRow('bob', 'group:dev');
  await admin.seeRow('carl');
  await admin.checkAxe('applying removals');
  await admin.confirm('Apply');
  assert.ok(!(await hasBob()));
  await admin.seeRow('bob', 'The access was gone');
  await check(admin, 'review-finished', [/1 removal must be made by hand.* Applied removals .*carl .*Open: /]);
  await admin.page.getByRole('button', { name: /^Undo record/ }).click();
  await admin.page.getByRole('menuitem', { name: 'Undo this change' }).click();
  await admin.confirm('Undo');
  assert.ok(await hasBob());
}

async function exportReview(erin) {
  const csv = await downloaded(erin, 'Export CSV');
  assert.equal(csv.trim().split('\r\n').length, 5);
  assert.match(csv, /"bob",.*tcp:5432.*"remove","dave[^"]*","\d{4}-[^"]+Z","'=1\+1 <b>left the team<\/b>"/);
  assert.match(csv, /"dave[^"]*","group:dev".*"keep","erin/);
  await link(erin, 'Printable page').click();
  await check(erin, 'review-printable', [
    /Access review 1: Production .*Finished .* by erin.*Decisions .*Keep by erin/,
  ]);
  await erin.page.emulateMedia({ media: 'print' });
  const printed = (await erin.page.innerText('body')).replace(/\s+/g, ' ');
  assert.match(printed, /^Access review 1: Production Server .*bob .*Remove by dave.* =1\+1 <b>left the team<\/b>/);
  if (process.env.PICTURES) await erin.page.pdf({ path: `${process.env.PICTURES}/review.pdf` });
}

async function exportHistory(auditor) {
  const requests = [];
  auditor.page.on('request', (request) => request.url().includes('/access/history') && requests.push(request));
  await auditor.visit('network?of=tag:db');
  assert.equal(requests.length, 0);
  await auditor.field('Period').selectOption('Last 30 days');
  await auditor.click('Show history');
  await check(auditor, 'access-history', [/4 rows from .*The history is complete since .*ann .*bob .*bob .*dave/]);
  const bar = auditor.page.getByRole('button', { name: /^Access of bob to tag:db\. From/ }).first();
  await bar.press('Enter');
  await check(auditor, 'access-details', [/Allows tcp:5432 .*Ended by policy version 2 by API key/]);
  await auditor.page.getByRole('dialog').getByRole('link', { name: 'Audit record' }).last().click();
  await auditor.see('applied the removals of');
  assert.equal(await auditor.page.locator('.records li').count(), 1);
  await auditor.page.goBack();
  const { rows } = JSON.parse(await downloaded(auditor, 'Export JSON of the history'));
  const ends = rows.filter(({ access }) => access.name === 'bob').map(({ end }) => end);
  assert.deepEqual(ends.map(Boolean), [true, false]);
  const csv = await downloaded(auditor, 'Export CSV of the history');
  assert.match(csv, new RegExp(`"bob",.*"tcp:5432",.*"${ends[0]}",.*"policy version 2"`));
  assert.equal(requests.length, 1);
  await showLongHistory(auditor, rows[0]);
}

/** Each of 5,000 rows has only the last minute of a quarter. */
async function showLongHistory(auditor, row) {
  const [since, start, until] = ['2026-10-01T00:00:00Z', '2026-12-31T23:59:00Z', '2027-01-01T00:00:00Z'];
  const rowOf = (_, index) => ({ ...row, start, end: null, access: { ...row.access, name: `user-${index}` } });
  const json = { since, until, completeSince: since, warnings: [], rows: Array.from({ length: 5000 }, rowOf) };
  await auditor.page.route('**/access/history?*', (route) => route.fulfill({ json }));
  await auditor.click('Show history');
  await auditor.see('5,000 rows from');
  await auditor.fill('Search the history', 'user-4999');
  const bar = auditor.page.getByRole('button', { name: 'Access of user-4999' });
  for (const width of [1280, 390]) {
    await auditor.page.setViewportSize({ width, height: 760 });
    const [track, mark] = [await bar.boundingBox(), await bar.locator('span').boundingBox()];
    assert.ok(track.width > 200 && mark.width >= 4 && mark.x + mark.width <= track.x + track.width, `at ${width} px`);
  }
}
