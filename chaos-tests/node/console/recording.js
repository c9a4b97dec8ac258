// An administrator finds and plays an SSH session between official clients, which tests/console.rs has recorded.
const assert = require('node:assert/strict');
const { createHash } = require('node:crypto');
const fs = require('node:fs');
const { administer, createKey } = require('./fixture');
const { check } = require('./pages');

module.exports = async ({ open }) => {
  const [reader, admin, plays] = [await open(), await open(), []];
  const { page } = admin;
  page.on('request', (request) => request.url().endsWith('/cast') && plays.push(request.url()));
  await reader.signIn(await createKey());
  await findSession(reader);
  await reader.see('Playing a recording requires the scope recordings:read');
  const [session, command] = [reader.page.url(), await reader.linkCommand()];
  await reader.page.close();
  await admin.followLinkCommand(command);
  await page.goto(session);
  await check(admin, 'session', [/alice on server .*Replay this session .*Local user deploy/]);
  assert.deepEqual(plays, []);

  await admin.click('Play');
  const player = page.frameLocator('iframe');
  await player.getByText('browser-hello').waitFor();
  await player.getByText('link <b>bold</b>').waitFor();
  assert.equal(await player.locator('a, b').count(), 0);
  assert.equal(await page.title(), 'alice on server · Hydrascale');
  await checkSandbox(page.frames()[1]);
  await check(admin, 'player', [/alice on server /]);

  const [download] = await Promise.all([page.waitForEvent('download'), admin.click('Download')]);
  const [{ sha256 }] = await administer('sessions list');
  assert.equal(
    createHash('sha256')
      .update(fs.readFileSync(await download.path()))
      .digest('hex'),
    sha256,
  );
  assert.equal(plays.length, 1);
  await admin.visit('audit?action=recording.play');
  await admin.see(/played recording [\da-f]{16}/);
};

/** Searches in vain, and then follows the links of the server and of the person. */
async function findSession(admin) {
  const follow = (name) => admin.page.getByRole('main').getByRole('link', { name, exact: true }).first().click();
  await admin.goTo('Sessions');
  await admin.seeRow('alice', 'from laptop', 'server', 'deploy');
  await admin.fill('Local user', 'nobody');
  await admin.click('Search');
  await follow('Show all sessions');
  assert.equal(await admin.field('Local user').inputValue(), '');
  for (const [object, link] of [
    ['server', 'Sessions on this node'],
    ['laptop', 'sessions from it'],
    ['alice', 'Sessions of this user'],
  ]) {
    await follow(object);
    await follow(link);
    await admin.seeRow('alice', 'from laptop', 'server', 'deploy');
  }
  await admin.page.getByRole('link', { name: 'Open the session' }).click();
}

/** The player has neither the origin nor the key of the console. */
async function checkSandbox(frame) {
  const reached = await frame.evaluate(() =>
    [() => parent.document, () => sessionStorage].filter((read) => {
      try {
        return read();
      } catch {
        return false;
      }
    }),
  );
  assert.deepEqual([await frame.evaluate(() => origin), reached], ['null', []]);
}
