// For generated tailnets, the Groups, Users and Network pages agree with the access report.
const assert = require('node:assert/strict');
const { send } = require('./company');
const { createKey } = require('./fixture');

const SEEDS = [1, 2, 3];
const PEOPLE = ['ann', 'ben', 'cy', 'dot'];
const GROUPS = ['group:red', 'group:green', 'group:blue'];
const REQUESTABLE = 'group:oncall';
/** Every group reaches this tag, so the report has all of its members. */
const COMMON = 'tag:wiki';
const TAGS = ['tag:db', 'tag:unused'];

/** Returns a function that chooses items, the same for each seed. */
function chooser(seed) {
  let state = seed * 7919;
  return (items) => items[(state = (state * 48_271) % 2_147_483_647) % items.length];
}

module.exports = async ({ open }) => {
  const admin = await open();
  await admin.signIn(await createKey());
  let count = 0;
  async function register(user, name) {
    const key = `hskey-authreq-${String(++count).padStart(24, '0')}`;
    await send(admin, 'POST /v1/debug/node', { user, key, name });
    return (await send(admin, `POST /v1/node/register?user=${user}&key=${key}`)).node.id;
  }
  await send(admin, 'PUT /v1/policy', { policy: JSON.stringify(emptyPolicy()) });
  for (const tag of [COMMON, 'tag:db'])
    await send(admin, `POST /v1/node/${await register('alice', tag.slice(4))}/tags`, { tags: [tag] });
  const declaration = { requesters: ['group:red'], approvers: ['alice'], maxDurationMs: 3_600_000 };
  await send(admin, `PUT /v1/access/group/${REQUESTABLE}`, declaration);
  for (const seed of SEEDS) {
    const users = await generate(admin, seed, register);
    const members = await checkGroups(admin, seed);
    for (const user of users) await checkUser(admin, user, members);
  }
};

const emptyPolicy = () => ({
  groups: Object.fromEntries([...GROUPS, REQUESTABLE].map((name) => [name, []])),
  tagOwners: Object.fromEntries([COMMON, ...TAGS].map((tag) => [tag, []])),
  grants: [...GROUPS, REQUESTABLE].map((name) => ({ src: [name], dst: [COMMON], ip: ['80'] })),
});

/** Adds users with any number of nodes, some expired, and sets a policy that spells them in several ways. */
async function generate(admin, seed, register) {
  const choose = chooser(seed);
  const policy = emptyPolicy();
  const users = [];
  for (const name of PEOPLE.map((person) => person + seed)) {
    const { user } = await send(admin, 'POST /v1/user', { name, email: `${name}@example.com` });
    users.push(user);
    for (const kind of choose([[], ['pc'], ['pc', 'old']])) {
      const id = await register(name, `${name}-${kind}`);
      if (kind === 'old') await send(admin, `POST /v1/node/${id}/expire`, {});
    }
    for (const group of new Set([choose(GROUPS), choose(GROUPS)]))
      policy.groups[group].push(choose([`${name}@`, user.email, user.email.toUpperCase()]));
  }
  policy.groups[choose(GROUPS)].push('nobody@');
  const sources = [...GROUPS, REQUESTABLE, 'autogroup:member', ...users.map(({ name }) => `${name}@`)];
  for (const port of ['22', '443', '5432', '8080'])
    policy.grants.push({ src: [choose(sources)], dst: [choose(TAGS)], ip: [port] });
  await send(admin, 'PUT /v1/policy', { policy: JSON.stringify(policy, null, 1) });
  const requester = users.find((user) => policy.groups['group:red'].some((text) => isNameOf(text, user)));
  const grant = { user: requester?.id, group: REQUESTABLE, reason: 'incident', durationMs: 3_600_000 };
  if (requester) await send(admin, 'POST /v1/access/grant', grant);
  return users;
}

const isNameOf = (text, { name }) => text.toLowerCase().startsWith(`${name}@`);

const report = async (admin, query) => (await send(admin, `GET /v1/access/report?${new URLSearchParams(query)}`)).rows;

/** Loads a page anew, so that it shows nothing from before the last change. */
async function load(admin, location) {
  await admin.page.goto('about:blank');
  await admin.visit(location);
}

const textsIn = async (admin, heading, selector) => {
  const section = admin.page.locator('section', {
    has: admin.page.getByRole('heading', { name: heading, exact: true }),
  });
  await section.waitFor();
  return (await section.locator(selector).allTextContents()).sort();
};

/** Returns the names of the members of each group, as the report has them. */
async function checkGroups(admin, seed) {
  const members = {};
  for (const group of [...GROUPS, REQUESTABLE]) {
    const rows = await report(admin, { group, destination: COMMON });
    const present = rows.filter((row) => row.kind === 'user' && row.access !== 'requestable');
    const { users } = await send(admin, 'GET /v1/user');
    members[group] = present.map((row) => users.find((user) => user.id === row.id).name).sort();
    await load(admin, `groups/${encodeURIComponent(group)}`);
    assert.deepEqual(await textsIn(admin, 'Members', 'td a[href^="#/users/"]'), members[group], `${seed}: ${group}`);
  }
  assert.ok(Object.values(members).flat().length >= PEOPLE.length, 'the generated groups are empty');
  await load(admin, 'groups');
  for (const [group, { length }] of Object.entries(members)) await admin.seeRow(group, `${length} user`, 'place');
  return members;
}

async function checkUser(admin, user, members) {
  await load(admin, `users/${user.id}`);
  const groups = Object.keys(members).filter((group) => members[group].includes(user.name));
  assert.deepEqual(await textsIn(admin, 'Access', '.chip'), groups.sort(), user.name);

  await load(admin, `network?of=${user.email}`);
  await admin.page.locator('.matrix').waitFor();
  const labels = await admin.page.locator('.matrix button').evaluateAll((all) => all.map((one) => one.ariaLabel));
  const shown = labels.flatMap((label) => {
    const [, pair, ports] = /^(.* to \S+): (.*?)(?:, no nodes yet)?$/.exec(label);
    return ports.match(/\d+( \(on request\))?/g).map((port) => `${pair}: ${port}`);
  });
  const rows = await report(admin, { user: `id:${user.id}` });
  const reported = rows.map(
    (row) => `${row.source} to ${row.destination}: ${row.ports}${row.access === 'requestable' ? ' (on request)' : ''}`,
  );
  // The report omits a destination without nodes, which the page marks instead.
  const isUnused = (text) => text.includes(' to tag:unused');
  assert.deepEqual(shown.filter((text) => !isUnused(text)).sort(), [...new Set(reported)].sort(), user.name);
  for (const label of labels.filter(isUnused)) assert.match(label, /no nodes yet$/);
}
