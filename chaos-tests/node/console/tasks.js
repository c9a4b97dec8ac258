// The ten most common tasks, checked at the clients. In the second round, the leader serves the page and is killed
// before each task.
const assert = require('node:assert/strict');
const { send } = require('./company');
const { administer, ask, clientSees, createKey, leader, register, startTailnet } = require('./fixture');

const TASKS = {
  async 'create a user'(admin, round) {
    await admin.goTo('Users');
    await admin.click('Create user');
    await admin.fill('Name', `user${round}`);
    await admin.confirm('Create user');
    await admin.seeRow(`user${round}`, 'member');
  },

  async 'create a pre-auth key'(admin, round) {
    await admin.goTo('Keys');
    await admin.click('Create pre-auth key');
    await admin.fill('User', `user${round}`);
    await admin.field('Reusable').check();
    await admin.fill('Description', 'Kiosks');
    await admin.click('Create pre-auth key');
    const key = await admin.page
      .getByRole('dialog')
      .getByText(/^hskey-auth-/)
      .innerText();
    await admin.confirm('Close');
    await admin.seeRow('Kiosks', `user${round}`, 'Reusable', 'by API key');
    await ask({ beginLogin: `kiosk${round}` });
    await clientSees(
      `kiosk${round}`,
      `up --login-server=${admin.serverUrl} --hostname=kiosk${round} --auth-key=${key}`,
      '',
    );
    await admin.seeRow(`user${round}`, 'Reusable', `kiosk${round}`);
  },

  async 'register a pending login'(admin, round) {
    await admin.goTo('Logins');
    const link = await ask({ beginLogin: `phone${round}` });
    await admin.seeRow(`phone${round}`, link.split('/').pop(), /\d+\.\d+\.\d+\.\d+/);
    await admin.click(`Register phone${round}`);
    await admin.fill('User', 'alice');
    await admin.confirm('Register');
    await clientSees(`phone${round}`, 'status --json', '"BackendState": "Running"');
  },

  async 'approve and remove several nodes'(admin, round) {
    await admin.goTo('Nodes');
    for (const { id, name } of await administer('nodes list')) {
      const request = {
        headers: { Authorization: `Bearer ${admin.key}` },
        data: { authorized: false },
        maxRetries: 3,
        failOnStatusCode: true,
      };
      if (name.startsWith(`old${round}`))
        await admin.page.request.post(`${admin.serverUrl}/api/v2/device/${id}/authorized`, request);
    }
    await admin.fill('Search', `old${round} user:alice is:disconnected`);
    await admin.see(/^2 of \d+ nodes/);
    for (const end of 'ab') await admin.seeRow(`old${round}-${end}`, 'Needs approval');
    await admin.field('Select all').check();
    await admin.click('Approve');
    await admin.confirm('Approve');
    await clientSees('laptop', 'status', `old${round}-b`);
    await admin.click('Remove');
    await admin.confirm('Remove');
    await admin.see(/^0 of \d+ nodes/);
    assert.doesNotMatch(JSON.stringify(await administer('nodes list')), new RegExp(`old${round}-`));
  },

  async 'rename a node with the keyboard'(admin, round) {
    await admin.select();
    await admin.field(`Select phone${round}`).focus();
    await admin.page.keyboard.press('Space');
    await admin.page.getByRole('button', { name: 'Rename' }).press('Enter');
    await admin.page.keyboard.press('Control+A');
    await admin.page.keyboard.type(`tablet${round}\n`);
    await admin.seeRow(`tablet${round}`);
    await clientSees('laptop', 'status', `tablet${round}`);
  },

  async 'tag a node'(admin, round) {
    await admin.select(`tablet${round}`);
    await admin.click('Edit tags');
    await admin.field('tag:web').check();
    await admin.confirm('Save');
    await admin.seeRow(`tablet${round}`, 'tag:web');
    await clientSees(`phone${round}`, 'status --json', 'tag:web');
  },

  async 'approve a route'(admin, round) {
    await admin.goTo('Routes');
    await admin.click(`Approve 10.${round}.0.0/16 on router`);
    await admin.confirm('Approve');
    await admin.seeRow(`10.${round}.0.0/16`, 'Served', 'router');
    await clientSees('laptop', 'status --json', '10.1.0.0/16');
  },

  async 'change the policy'(admin, round) {
    await admin.goTo('Policy');
    const grant = `{"src": ["tag:web"], "dst": ["tag:db"], "ip": ["tcp:${round}000"]},`;
    await admin.editPolicy((text) => text.replace('"grants": [', `"grants": [\n    ${grant}`));
    await admin.click('Review changes');
    await admin.seeEffect('db', `tcp:${round}000`);
    await admin.seeNo('Lost access');
    await admin.confirm('Save');
    await admin.seeNo('Review changes');
    await clientSees('db', 'status', `tablet${round}`);
  },

  async 'ask whether a connection is allowed'(admin, round) {
    await admin.goTo('Network');
    await admin.fill('Port', `${round}000`);
    await admin.seeRow('tag:web', `tcp:${round}000`);
    await admin.seeNo('tcp:5432');
    await admin.click(`tag:web to tag:db: tcp:${round}000`);
    await admin.page.getByRole('link', { name: 'Line 6 of the policy' }).click();
    await admin.fill('From', 'laptop');
    await admin.fill('To', 'db:5432');
    await admin.click('Check');
    await admin.see('Allowed.');
    await admin.see(`Allowed by, line ${6 + round}:`);
  },

  async 'expire a key'(admin, round) {
    await admin.select(`kiosk${round}`);
    await admin.click('Key expiry');
    await admin.field('Expiry').selectOption('now');
    await admin.confirm('Save');
    await admin.seeRow(`kiosk${round}`, 'Expired');
    await admin.goTo('Audit log');
    await admin.see(new RegExp(`API key \\w+ changed the key expiry of kiosk${round}`));
  },
};

/** The page of a machine, one click from the search, explains why the machine cannot connect. */
async function helpDesk(admin) {
  async function find(name) {
    await admin.fill('Find a node', name);
    await admin.page.keyboard.press('Enter');
    await admin.page.locator('table.machines').getByRole('link', { name, exact: true }).click();
  }
  await find('kiosk1');
  await admin.see('This node cannot connect. Its key expired');
  await find('laptop');
  await admin.see(/^\w+, connected /);
  await admin.click('Set attribute');
  await admin.fill('Name', 'custom:checked');
  await admin.fill('Expires after', '2d');
  await admin.confirm('Set attribute');
  await admin.see('expires in 2 days');
  await admin.fill('Destination', 'db:22');
  await admin.click('Check');
  await admin.see('No rule allows it.');
  await admin.see(/Closest rule, line \d+: .*port 22 is not in tcp:5432/);
  await admin.fill('Destination', 'db.tail.test:5432');
  await admin.click('Check');
  await admin.see('Allowed.');
  await admin.page.getByText('All steps').click();
  await admin.see('presence passes:');
  await admin.checkAxe('an explanation');
  await administer('users suspend -i 1');
  await admin.click('Check');
  await admin.see(/Fix this first: .*suspended/);
  await admin.see('hydrascale users restore -i 1');
  await find('router');
  await admin.see('This node cannot connect. Its user alice is suspended.');
}

async function choose(admin, subject, item) {
  await admin.click(`Actions for ${subject}`);
  await admin.page.getByRole('menuitem', { name: item, exact: true }).click();
}

/** The administrator's key has no user, so the user of the new key counts as its creator. */
async function offboard(admin) {
  const { user } = await send(admin, 'POST /v1/user', { name: 'retiree' });
  const body = { user: user.id, aclTags: ['tag:web'], lifetimeMs: 3600_000, reusable: true };
  const { preAuthKey } = await send(admin, 'POST /v1/preauthkey', body);
  await ask({ register: [preAuthKey.key, ['leftover']] });
  await admin.goTo('Users');
  await choose(admin, 'retiree', 'Off-board');
  const choice = admin.field(`pre-auth key ${preAuthKey.id}`);
  assert.equal(await choice.inputValue(), '', 'nothing is revoked without a choice');
  await choice.selectOption('revoke');
  const machine = admin.page.getByLabel(/^node \d+ \(leftover\)/);
  assert.equal(await machine.inputValue(), 'handOver', 'a node with tags stays by default');
  await machine.selectOption('revoke');
  await admin.checkAxe('off-boarding');
  await admin.click('Off-board');
  await admin.see('Off-boarded retiree');
  await admin.page.getByRole('heading', { name: 'Revoked', exact: true }).waitFor();
  await admin.seeRow(`pre-auth key ${preAuthKey.id}`, 'tag:web');
  await admin.confirm('Close');
}

async function keepTheOnlyRouter(admin) {
  await admin.select('router');
  await admin.click('Remove');
  await admin.answerQuestions(async () => {
    await admin.page.getByRole('dialog').getByRole('button', { name: 'Remove', exact: true }).click();
    await admin.seeEffect('10.1.0.0/16');
    await admin.checkAxe('question');
    await administer('nodes approve-routes router --remove 10.1.0.0/16');
    await admin.click('Apply');
    await admin.see('The effects have changed');
    await admin.click('Cancel');
  });
  await admin.see('the change was not applied');
  await admin.confirm('Cancel');
  await administer('nodes approve-routes router --add 10.1.0.0/16');
}

async function manyUsers(admin) {
  await admin.goTo('Users');
  await admin.fill('Search', 'user');
  await admin.click('Select all');
  await admin.click('Suspend');
  await admin.confirm('Suspend');
  for (const name of ['user1', 'user2']) await admin.seeRow(name, 'Suspended');
  await admin.see(/Received by \d+ of \d+ nodes? that must enforce the change/);
  await admin.click('Dismiss');
  await choose(admin, 'user2', 'Delete');
  await admin.see('and 1 node');
  await admin.confirm('Delete');
  await admin.seeNo('user2');
  await admin.click('Restore');
  await admin.confirm('Restore');
  await admin.seeRow('user1', 'Active');
}

async function revokeAsStolen(admin) {
  const body = { user: '1', description: 'Leaked', lifetimeMs: 3600_000, reusable: true };
  const { preAuthKey } = await send(admin, 'POST /v1/preauthkey', body);
  await ask({ register: [preAuthKey.key, ['intruder']] });
  await admin.goTo('Keys');
  await choose(admin, 'Leaked', 'Revoke as stolen');
  await admin.seeRow('intruder');
  await admin.field('Also remove its nodes and approvals').check();
  await admin.click('Revoke as stolen');
  await admin.see('Revoked Leaked');
  await admin.confirm('Close');
  const { nodes } = await send(admin, 'GET /v1/node');
  assert.ok(!nodes.some((node) => node.name === 'intruder'));
}

async function dnsOfGroups(admin) {
  await admin.goTo('DNS');
  await admin.click('Add record');
  await admin.fill('Name', 'sql.example.com');
  await admin.fill('Value', 'db');
  await admin.confirm('Add record');
  await admin.seeRow('sql.example.com', 'ALIAS', /100\.\d+\.\d+\.\d+/);
  await clientSees('laptop', 'dns status --all', 'sql.example.com');
  for (const target of ['group:none', 'group:dev']) {
    await admin.click('Add profile');
    await admin.fill('Group or tag', target);
    await admin.fill('Split DNS', 'corp.example.com 10.1.0.53');
    if (target === 'group:none') await admin.click('Add profile');
    await admin.confirm(target === 'group:none' ? 'Close' : 'Add profile');
  }
  await admin.seeRow('group:none', 'No effect');
  await admin.checkAxe('DNS profiles');
  await choose(admin, 'group:none', 'Delete');
  await admin.confirm('Delete');
  await admin.seeNo('group:none');
  await choose(admin, 'group:dev', 'Edit');
  await admin.fill('Search domains', 'dev.example.com');
  await admin.confirm('Save');
  await admin.seeRow('group:dev', '10.1.0.53', 'dev.example.com');
  await clientSees('laptop', 'dns status', 'dev.example.com');
  await admin.goTo('Nodes');
  await admin.page.locator('table.machines').getByRole('link', { name: 'laptop', exact: true }).click();
  await admin.see('tail.test, dev.example.com');
}

/** An import brings a machine whose last contact is old, which alone does not make it absent. */
async function cleanUp(admin) {
  const key = await administer('apikeys create --scope cluster:secrets');
  const time = '2020-01-01T00:00:00Z';
  const node = {
    ...{ id: 900, name: 'attic', hostname: 'attic', tags: ['tag:web'], ipv4: '100.64.9.9', hostinfo: '{}' },
    ...{ machineKey: `mkey:${'9'.repeat(64)}`, nodeKey: `nodekey:${'9'.repeat(64)}`, registerMethod: 'cli' },
    ...{ approvedRoutes: [], endpoints: [], ephemeral: false, createdAt: time, lastSeen: time },
  };
  const empty = { users: [], preAuthKeys: [], apiKeys: [], oauthClients: [], oauthTokens: [] };
  await send({ ...admin, key }, 'POST /v1/import', { format: 'hydrascale-tailnet/1', nodes: [node], ...empty });
  await admin.goTo('Nodes');
  await admin.click('Clean up');
  await admin.fill('Not seen for', '90m');
  await admin.click('List nodes');
  await admin.see('must be at least 1d');
  await admin.fill('Not seen for', '90d');
  await admin.click('List nodes');
  await admin.see('leaves out 1 node');
  await admin.confirm('Close');
  await admin.click('Clean up');
  await admin.field('Trust the last-seen time').check();
  await admin.click('List nodes');
  await admin.seeRow('attic', 'tag:web');
  await admin.checkAxe('cleaning up');
  await admin.click('Remove 1 node');
  await admin.see('Removed 1 node');
  await admin.confirm('Close');
  assert.doesNotMatch(JSON.stringify(await administer('nodes list')), /attic/);
}

/** Brings back a removed node by a restore and by an undo, until it is removed as stolen. */
async function undoRemoval(admin) {
  async function remove(isStolen) {
    await admin.visit('nodes?q=shed');
    await admin.click('Actions for shed');
    await admin.page.getByRole('menuitem', { name: 'Remove' }).click();
    await admin.field('Lost or stolen').setChecked(isStolen);
    if (!isStolen) return admin.confirm('Remove');
    await admin.click('Remove');
    await admin.see('The thief can still get in');
    await admin.confirm('Close');
  }
  await register(['shed']);
  await remove(false);
  await admin.visit('nodes/deleted');
  await admin.click('Restore shed');
  await admin.see('1 node will be restored');
  await admin.confirm('Restore');
  await remove(false);
  const [{ id }] = await administer('audit list --object shed --action node.delete');
  await admin.visit('audit?object=shed');
  await admin.click(`Undo record ${id}`);
  await admin.page.getByRole('menuitem', { name: 'Undo this change' }).click();
  await admin.see('1 node will be restored');
  await admin.confirm('Undo');
  await remove(true);
  await admin.visit('nodes/deleted?q=shed');
  await admin.see('No deleted nodes found');
}

module.exports = async ({ open }) => {
  await startTailnet();
  const [admin, key] = [await open(), await createKey()];
  await admin.signIn(key);
  await register(['old1-a', 'old1-b', 'old2-a', 'old2-b']);
  for (const task of Object.values(TASKS)) await task(admin, 1);
  for (const task of Object.values(TASKS)) {
    const [victim, admin] = [await leader(), await open()];
    await ask({ routeTo: [victim] });
    await admin.signIn(key);
    await ask({ routeTo: [0, 1, 2] });
    await ask({ kill: victim });
    await task(admin, 2);
    await admin.page.close();
    await ask({ start: victim });
  }
  await keepTheOnlyRouter(admin);
  await dnsOfGroups(admin);
  await cleanUp(admin);
  await undoRemoval(admin);
  await offboard(admin);
  await revokeAsStolen(admin);
  await manyUsers(admin);
  await helpDesk(admin);
};
