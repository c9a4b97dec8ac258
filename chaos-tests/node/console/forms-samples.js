// Objects on which the forms are tried, and the least input that they need. The name of each object contains "sample".
const assert = require('node:assert/strict');

const V2 = '/v2/tailnet/-';
const DAY_MS = 86_400_000;
/** The identity provider of the scenario. */
const ISSUER = 'http://127.0.0.1:9400';
/** Everything that a form can store. */
const LISTS = {
  users: '/v1/user',
  nodes: '/v1/node',
  logins: '/v1/auth',
  authKeys: '/v1/preauthkey?details=true',
  apiKeys: '/v1/apikey?details=true',
  clients: `${V2}/keys?all=true`,
  services: `${V2}/services`,
  webhooks: `${V2}/webhooks`,
  dns: `${V2}/dns/configuration`,
  records: '/v1/dns/record',
  profiles: '/v1/dns/profile',
  settings: '/v1/settings',
  policy: '/v1/policy',
  versions: '/v1/policy/history',
  groups: '/v1/access/group',
  requests: '/v1/access/request',
  reviews: '/v1/access/review',
  streams: '/v1/log-stream',
  tailnets: '/v1/tailnet',
};

const policy = (sessions) => ({
  groups: Object.fromEntries(
    ['sample-team', 'sample-prod', 'sample-dns', ...sessions].map((name) => [`group:${name}`, []]),
  ),
  tagOwners: { 'tag:web': [], 'tag:db': [] },
  grants: [
    { src: ['autogroup:member'], dst: ['autogroup:member'], ip: ['tcp:22'] },
    { src: ['group:sample-prod'], dst: ['tag:db'], ip: ['tcp:5432'] },
  ],
});

const isSample = (item) => JSON.stringify(item).includes('sample');
const isValid = (key) => isSample(key) && !key.revoked && Date.parse(key.expiration) > Date.now() + DAY_MS / 2;

class Samples {
  #count = 0;

  /** `endpoint` is the URL for webhooks and log streams. */
  constructor(serverUrl, key, endpoint) {
    Object.assign(this, { serverUrl, key, endpoint });
  }

  async send(request, body, key = this.key) {
    const [method, path] = request.split(' ');
    const headers = { Authorization: `Bearer ${key}`, 'Content-Type': 'application/json' };
    const response = await fetch(`${this.serverUrl}/api${path}`, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    // A loaded machine can cause an election, for which the server has already waited. Nothing was changed.
    if (response.status === 503) return this.send(request, body, key);
    assert.ok(response.ok, `${request}: ${text}`);
    return JSON.parse(text || 'null');
  }

  next() {
    return ++this.#count;
  }

  /** Reads what is stored into `state`. */
  async read() {
    const get = async ([name, path]) => [name, await this.send(`GET ${path}`)];
    return (this.state = Object.fromEntries(await Promise.all(Object.entries(LISTS).map(get))));
  }

  /** Prepares for the session with this name. A person's session has a user and permissions. */
  async begin(session, sessions, { user, permissions = [] } = {}) {
    Object.assign(this, { session, userId: user?.id });
    await this.send('PUT /v1/policy', { policy: JSON.stringify(policy(sessions), null, 2) });
    // The form that undoes an actor's changes gets one whose change the session may undo, and nothing else needs.
    const { apiKey } = await this.send('POST /v1/apikey/scoped', { scopes: ['all'], lifetimeMs: DAY_MS });
    const name = `undone-${this.next()}`;
    if (permissions.includes('dns')) await this.send('POST /v1/dns/record', { name, value: '127.0.0.1' }, apiKey);
    else await this.send('POST /v1/user', { name }, apiKey);
    this.actor = apiKey.split('-')[2];
    await this.read();
    await this.replenish();
    await this.send(`DELETE /v1/node/${await this.#node(this.user)}`);
    await this.read();
  }

  get user() {
    return this.state.users.users.find(({ name, suspendedBy }) => name.startsWith('sample') && !suspendedBy);
  }

  /** Creates what `state` lacks, because a form has used it up. Returns true if there was anything. */
  async replenish() {
    const hasUser = !!this.user;
    if (!hasUser) {
      await this.send('POST /v1/user', { name: `sample-${this.next()}` });
      await this.read();
    }
    const missing = [
      ...this.#tailnet(),
      ...this.#credentials(),
      ...this.#dns(),
      ...this.#access(),
      ...this.#audit(),
    ].filter(([has]) => !has);
    for (const [, request, body] of missing) await (typeof request === 'string' ? this.send(request, body) : request());
    if (missing.length > 0) await this.read();
    return !hasUser || missing.length > 0;
  }

  async #login(user) {
    const number = this.next();
    const key = `hskey-authreq-${String(number).padStart(24, '0')}`;
    const routes = [`10.${number % 256}.1.0/24`, `10.${number % 256}.2.0/24`];
    await this.send('POST /v1/debug/node', { user: user.name, key, name: `sample-${number}`, routes });
    return { key, routes };
  }

  async #node(user) {
    const { key, routes } = await this.#login(user);
    const { node } = await this.send(`POST /v1/node/register?user=${user.name}&key=${key}`);
    await this.send(`POST /v1/node/${node.id}/approve_routes`, { routes: routes.slice(1) });
    return node.id;
  }

  /** Each row tells whether an object exists, and how to create it. */
  #tailnet() {
    const { users, nodes, logins, services, settings, tailnets } = this.state;
    const own = users.users.find(({ id }) => id === this.userId);
    const hasNode = (user) => nodes.nodes.some((node) => node.user?.id === user.id && node.tags.length === 0);
    const addWaiting = async () =>
      this.send(`POST /v2/device/${await this.#node(this.user)}/authorized`, { authorized: false });
    const setting = (key) => settings.settings.find((one) => one.key === key).value;
    const name = `sample-${this.next()}`;
    return [
      [
        setting('member_page') === 'true' && setting('device_approval') === 'false',
        `PATCH ${V2}/settings`,
        { memberPageOn: true, devicesApprovalOn: false },
      ],
      [hasNode(this.user), () => this.#node(this.user)],
      [!own || hasNode(own), () => this.#node(own)],
      [nodes.nodes.some((node) => node.awaitsApproval), addWaiting],
      [logins.registrations.length > 0, () => this.#login(this.user)],
      [services.vipServices.length > 0, `POST ${V2}/services`, { name: `svc:${name}`, ports: ['tcp:80'] }],
      [this.userId || tailnets.tailnets.some(isSample), 'POST /v1/tailnet', { name }],
    ];
  }

  #credentials() {
    const { authKeys, apiKeys, clients, webhooks } = this.state;
    const description = `sample-${this.next()}`;
    const [key, client] = [
      { description, lifetimeMs: DAY_MS },
      { description, scopes: ['dns:read'] },
    ];
    const hasClient = (type) => clients.keys.some((one) => one.keyType === type && isSample(one));
    return [
      [authKeys.preAuthKeys.some(isValid), 'POST /v1/preauthkey', { ...key, user: this.user.id }],
      [apiKeys.apiKeys.some(isValid), 'POST /v1/apikey/scoped', { ...key, scopes: ['dns:read'] }],
      [hasClient('client'), `POST ${V2}/keys`, { ...client, keyType: 'client' }],
      [
        hasClient('federated'),
        `POST ${V2}/keys`,
        { ...client, keyType: 'federated', issuer: ISSUER, subject: description },
      ],
      [
        webhooks.webhooks.length > 0,
        `POST ${V2}/webhooks`,
        { endpointUrl: this.endpoint, subscriptions: ['nodeSigned'] },
      ],
    ];
  }

  #dns() {
    const { dns, records, profiles } = this.state;
    const [domain, address] = [`sample-${this.next()}.example.com`, '127.0.0.1'];
    return [
      [dns.nameservers.length > 0, `POST ${V2}/dns/nameservers`, { dns: [address] }],
      [isSample(dns.splitDNS), `PATCH ${V2}/dns/split-dns`, { [domain]: [address] }],
      [isSample(dns.searchPaths), `POST ${V2}/dns/searchpaths`, { searchPaths: [domain] }],
      [isSample(records), 'POST /v1/dns/record', { name: domain, value: address }],
      [isSample(profiles), 'PUT /v1/dns/profile/group:sample-dns', { searchPaths: [domain] }],
    ];
  }

  /** The forms for sessions can have revoked the key of the person who asks. */
  async #ask(terms) {
    const headers = { Authorization: `Bearer ${this.askerKey}` };
    if (!(await fetch(`${this.serverUrl}/api/v1/session`, { headers })).ok) this.askerKey = await this.signInAsker();
    await this.send('POST /v1/access/request', terms, this.askerKey);
  }

  #access() {
    const { groups, requests } = this.state;
    const terms = { group: 'group:sample-prod', reason: 'sample', durationMs: 3_600_000 };
    const isOpen = ({ user, state }) => user.includes('asker') && ['waiting', 'active'].includes(state);
    return [
      [
        groups.groups.some(({ name }) => name === terms.group),
        `PUT /v1/access/group/${terms.group}`,
        { requesters: ['autogroup:member'], maxDurationMs: DAY_MS },
      ],
      // Only a person can ask, and the demo has none.
      [!this.signInAsker || requests.requests.some(isOpen), () => this.#ask(terms)],
    ];
  }

  /** The review is about a user whom no form changes, and names the person of the session. */
  async #startReview(name, reviewer) {
    if (!this.state.users.users.some((user) => user.name === 'reviewed')) {
      const { user } = await this.send('POST /v1/user', { name: 'reviewed' });
      await this.send(`POST /v1/user/${user.id}/role/auditor`);
    }
    await this.send('POST /v1/access/review', { name, subjects: ['role:auditor'], reviewers: [reviewer] });
  }

  #audit() {
    const { reviews, streams, users } = this.state;
    const [name, reviewer] = [`sample-${this.next()}`, this.userId ?? users.users[0].id];
    const isOpen = (review) =>
      isSample(review.name) && review.state === 'open' && review.reviewers.some(({ id }) => id === reviewer);
    const destination = { format: 'json', url: this.endpoint, secret: 'token' };
    return [
      [reviews.reviews.some(isOpen), () => this.#startReview(name, reviewer)],
      [streams.streams.length > 0, 'POST /v1/log-stream', { name, destination }],
    ];
  }

  /**
   * Returns valid input by a pattern for "title: label"; the first match applies. A list has the choices to try. `isNeeded` marks a field that a form
   * needs although it is optional or has a default, and `isKept: false` one whose text the API does not return.
   */
  inputs(title) {
    const number = this.next();
    const [name, address] = [`sample-${number}`, `127.1.${number >> 8}.${number % 256}`];
    const [nodes, notKept] = [this.state.nodes.nodes.map((node) => node.givenName), { isKept: false }];
    return [
      [/posture.*: Name$/, `custom:sample${number}`, { isNeeded: true, ...notKept }],
      // Nothing is stored before a test login, which provider.js goes through.
      [/sign-on: Issuer$/, ISSUER, notKept],
      [/: Client ID$/, 'hydrascale', notKept],
      [/guest: Email$/, `guest${number}@partner.example`],
      [/: Access ends after$/, '90d', notKept],
      [/: Allowed domains$/, 'example.com', { isNeeded: true, ...notKept }],
      [/(DNS record|example\.com): Name$|: Domains?$/, `${name}.example.com`],
      [/: (Name|Description|Reason|Subject|Comment)$/, name],
      [/pre-auth key: User$/, this.user.name, { isNeeded: true }],
      [/: (User|Owner)$/, this.user.name],
      [/: (Addresses|Value)$/, address],
      [/: Name servers$/, address, { isNeeded: true }],
      [/: IPv4 address$/, `100.65.${number >> 8}.${number % 256}`],
      [/: (Group|Group or tag)$/, `group:${this.session}`],
      [/: (Members|Sources)$/, `${this.user.name}@`],
      [/: (Requesters|Reviewers)$/, this.user.name],
      [/: Groups, tags and roles$/, 'role:auditor'],
      [/federated identity: Tags$/, 'tag:web', { isNeeded: true }],
      [/: Expiry$/, ['enable', '30']],
      [/: Destinations$/, 'tag:web'],
      [/: Ports$/, `tcp:${1000 + number}`],
      [/: Scopes$/, 'dns:read'],
      [/: Events$/, 'userRestored'],
      [/: URL$/, `${this.endpoint}/${name}`],
      [/: Issuer$/, ISSUER],
      [/: (Lifetime|Retention)$/, `${100 + (number % 200)}d`],
      [/^Quotas .*: /, `${1000 + number}`],
      [/: Remaining time$/, '50m', notKept],
      [/: Tailnet name$/, title.split(' ').at(-1), notKept],
      [/: Actor$/, this.actor, notKept],
      [/: Since$/, new Date(Date.now() - DAY_MS).toISOString().slice(0, 16), notKept],
      [/: From$/, nodes[0]],
      [/: (To|Destination)$/, `${nodes.at(-1)}:22`],
    ];
  }
}

module.exports = { Samples };
