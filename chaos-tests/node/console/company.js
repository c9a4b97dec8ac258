// Tailnet of a company: 100 users, 300 machines that stay offline, and a policy with 30 grants.
const assert = require('node:assert/strict');

const FIRST = 'ada ben chloe dev elena farid grace hugo iris jon'.split(' ');
const LAST = 'lovelace okafor meyer tanaka silva novak haddad larsen rossi kim'.split(' ');
const TEAMS = 'engineering ops support sales finance contractors'.split(' ');
/** Ports and the number of machines, by tag. */
const SERVERS = {
  'prod-web': ['tcp:443', 24],
  'prod-db': ['tcp:5432', 8],
  staging: ['tcp:443', 16],
  ci: ['tcp:8080', 30],
  monitoring: ['tcp:3000', 4],
  wiki: ['tcp:443', 2],
  crm: ['tcp:443', 4],
  ledger: ['tcp:8443', 8],
  router: ['tcp:22', 4],
};
/** Tags that each source may use. */
const ACCESS = {
  'group:engineering': 'prod-web staging ci monitoring',
  'group:ops': 'prod-web prod-db staging ci monitoring router',
  'group:support': 'prod-web crm monitoring',
  'group:sales': 'crm',
  'group:finance': 'ledger crm',
  'group:contractors': 'staging',
  'autogroup:member': 'wiki',
  'tag:prod-web': 'prod-db',
  'tag:ci': 'staging prod-web',
  'tag:monitoring': 'prod-web prod-db ci',
  'tag:crm': 'ledger',
};
const USERS = LAST.flatMap((last) => FIRST.map((first) => `${first}.${last}`));
const AT_A_TIME = 25;

function policy() {
  const grant = (src, dst, ip) => `{"src": ["${src}"], "dst": ["${dst}"], "ip": ["${ip}"]}`;
  const grants = Object.entries(ACCESS).flatMap(([src, tags]) =>
    tags.split(' ').map((tag) => grant(src, `tag:${tag}`, SERVERS[tag][0])),
  );
  grants.push(grant('autogroup:member', 'autogroup:self', '*'), grant('autogroup:member', 'svc:shop', 'tcp:80'));
  grants.push(grant('group:ops', '10.1.0.0/16', '*'), grant('group:ops', 'autogroup:internet', '*'));
  const members = (team) => USERS.filter((_, index) => index % TEAMS.length === team).map((name) => `${name}@`);
  const list = (lines) => lines.map((line) => `    ${line},\n`).join('');
  return `{
  // Teams. Access follows the team, and never a single person.
  "groups": {\n${list(TEAMS.map((name, team) => `"group:${name}": ${JSON.stringify(members(team))}`))}  },
  "tagOwners": {\n${list(Object.keys(SERVERS).map((tag) => `"tag:${tag}": ["group:ops"]`))}  },
  "autoApprovers": {"services": {"svc:shop": ["tag:prod-web"]}},
  "grants": [\n${list(grants)}  ],
}\n`;
}

/** Sends a request such as `POST /v1/user` with the key of an `Admin`, and returns the body of the response. */
async function send(admin, request, data, attempts = 10) {
  const [method, path] = request.split(' ');
  const options = { method, data, headers: { Authorization: `Bearer ${admin.key}` } };
  const response = await admin.page.request.fetch(`${admin.serverUrl}/api${path}`, options);
  // A loaded machine can cause an election. Status 503 means that nothing was changed.
  if (response.status() === 503 && attempts > 1) return send(admin, request, data, attempts - 1);
  assert.ok(response.ok(), `${request}: ${await response.text()}`);
  return response.json();
}

/** Calls `action` for several items at a time, because the cluster stores concurrent changes together. */
async function forEach(items, action) {
  for (let first = 0; first < items.length; first += AT_A_TIME)
    await Promise.all(items.slice(first, first + AT_A_TIME).map(action));
}

/** Creates the company. The user ada.lovelace gets the first free id. */
async function createCompany(admin) {
  const title = (word) => word[0].toUpperCase() + word.slice(1);
  function createUser(name) {
    const displayName = name.split('.').map(title).join(' ');
    return send(admin, 'POST /v1/user', { name, displayName, email: `${name}@example.com` });
  }
  await createUser(USERS[0]);
  await forEach(USERS.slice(1), createUser);
  await send(admin, 'PUT /v1/policy', { policy: policy() });
  let count = 0;
  async function register(user, name, routes = []) {
    const key = `hskey-authreq-${String(++count).padStart(24, '0')}`;
    await send(admin, 'POST /v1/debug/node', { user, key, name, routes });
    return (await send(admin, `POST /v1/node/register?user=${user}&key=${key}`)).node.id;
  }
  for (const kind of ['laptop', 'phone'])
    await forEach(USERS, (user) => register(user, `${user.replace('.', '-')}-${kind}`));
  for (const [tag, [, length]] of Object.entries(SERVERS)) {
    const numbers = Array.from({ length }, (_, index) => index + 1);
    await forEach(numbers, async (number) => {
      const routes = tag === 'router' ? [`10.${10 + Math.ceil(number / 2)}.0.0/16`] : [];
      const id = await register(USERS[1], `${tag}-${number}`, routes);
      await send(admin, `POST /v1/node/${id}/tags`, { tags: [`tag:${tag}`] });
      if (routes.length > 0) await send(admin, `POST /v1/node/${id}/approve_routes`, { routes });
    });
  }
}

module.exports = { createCompany, send };
