// Each page of a large tailnet in light and dark mode and on a phone: its content, its width, and axe.
const assert = require('node:assert/strict');
const fs = require('node:fs');
const { serveArchive } = require('./archive-samples');
const { createCompany } = require('./company');
const { administer, ask, clientSees, createKey } = require('./fixture');
const { createHistory } = require('./history');

const MODES = {
  light: { colorScheme: 'light', width: 1280 },
  // Only the colours differ from the light mode.
  dark: { colorScheme: 'dark', width: 1280, axeRules: ['color-contrast', 'link-in-text-block'] },
  phone: { colorScheme: 'light', width: 390 },
};
/**
 * What each location shows, with single spaces between elements. A phone hides some columns, so only the first pattern
 * applies to it.
 */
const PAGES = {
  'nodes?q=tag:prod-web,router': [
    /30 of 302 nodes, 2 connected .*gateway.* prod-web-1 .*prod-web-2 /,
    /gateway ?Routes to approve ?Subnet router tag:router 100\.64\.1\.46 Linux 1\.\d+\S* Connected/,
    /prod-web-1 tag:prod-web 100\.64\.0\.\d+ /,
  ],
  'nodes/302': [
    /gateway .*This node is connected\. .*Details .*100\.64\.1\.46 .*gateway\.tail\.test/,
    /Key Never expires Approval Approved Tailnet Lock Not locked out Client Online/,
    /10\.1\.0\.0\/16 Primary gateway/,
    /Can it reach…\? .*Connectivity Home relay/,
    /Who has access .*Export JSON .*Last use .*unused since /,
    /Connections The agent of this node has reported without a gap since .*on tcp:22/,
  ],
  'nodes/deleted': [/Deleted nodes .*No deleted nodes found/],
  'users/deleted': [/Deleted users .*No deleted users found/],
  users: [/101 users .*ada\.haddad .*ada\.kim /, /ada\.haddad Ada Haddad member group:engineering 2 .*?Local Active/],
  'users/2': [
    /Ada Lovelace · ada\.lovelace@example\.com .*ada-lovelace-laptop .*ada-lovelace-phone/,
    /State Active Role member Groups group:engineering/,
    /What this user can reach .*Export JSON .*Permanent .*for group:engineering/,
    /ada-lovelace-phone 100\.64\.0\.\d+ .*This user has no pre-auth keys\. .*History .*ada[.-]lovelace/,
  ],
  groups: [/group:contractors .*group:support/, /group:finance 16 users \w+\.\w+, .*? and 13 more 2 places Policy/],
  'groups/group%3Afinance': [/group:finance .*Members/],
  services: [/svc:shop .*1 of 1 host healthy .*Using Funnel/, /svc:shop 100\.64\.1\.47 tcp:80 /],
  'services/svc:shop': [
    /1 of 1 host healthy DNS name shop\.tail\.test .*tailscale serve --service=svc:shop/,
    /Policy references line 22, line 50 .*web By the policy Healthy .*created the service svc:shop/,
  ],
  routes: [
    /Waiting for approval .*10\.2\.0\.0\/16 .*Subnets .*Served, no standby .*No approved exit node/,
    /10\.2\.0\.0\/16 gateway tag:router Connected Approve/,
    /10\.11\.0\.0\/16 No router available router-[12], router-[12]/,
  ],
  dns: [/tail\.test MagicDNS .*Name servers .*127\.0\.0\.1 .*No split domains\. .*wiki\.example\.com/],
  policy: [/The policy is valid\. It has no tests\. Text Groups Grants History .*Can it connect\?/],
  'policy?tab=groups': [/Text Groups Grants History .*group:engineering/],
  'policy?tab=grants': [/Text Groups Grants History .*tag:prod-web/],
  'policy?tab=history': [/Text Groups Grants History .*Current/],
  network: [/Who can reach whom.*tcp:8443/, /group:\s?finance tcp:443 tcp:8443 .*11 sources and 13 destinations/],
  access: [/Requests .*Make a group requestable/],
  reviews: [/Reviews .*Start review .*No reviews yet/],
  tailnets: [/requires the scope tailnets,.* sudo hydrascale apikeys link --scope all,tailnets/],
  logins: [/Pending logins .*phone .*Register Reject .*No nodes need approval\. .*No pending SSH checks\./],
  keys: [/Pre-auth keys API keys Sessions Automation .*hskey-auth-/, /alice Reusable gateway and 1 more/],
  cluster: [
    /Healthy, tolerates 1 failure .*b came back online .*a became the leader .*b stopped responding .*Replicas/,
    /up to 282 clients Relayed up to 4\.8 MB\/s 1 hour ago/,
    /10\.99\.0\.1\d:7443 Leader \d+\.\d+\.\d+ \d connected/,
  ],
  'audit?action=node.set': [
    /changed the routes of gateway approved routes 10\.1\.0\.0\/16 .*changed the tags of gateway/,
    /API key \w+ changed the tags of router-\d tags tag:router user ben\.lovelace/,
  ],
  'keys?tab=automation': [/No OAuth client yet\. .*Federated identities/],
  sessions: [
    /Sessions .*Search .*ada\.lovelace .*tag:ci .*Interrupted/,
    /tag:ci from ci-7 gateway deploy systemctl restart nginx .*12 minutes 36 seconds/,
  ],
  'sessions/third.2': [
    /ada\.lovelace on web .*was interrupted.*requires the scope recordings:read.*Part 1 Part 2 .*Record 7/,
  ],
  settings: [
    /Device approval .*Key lifetime .*OpenID Connect .*Issuer http.*admin: ops .*Every 1 hour.*SCIM Off.*No log streams/,
    /use 5 MiB of 1 GiB, .*Connection logs .*Internet destinations .*Retention .*180 days/,
  ],
};

module.exports = async ({ open, serverUrl }) => {
  const [admin, refused] = [await open(), []];
  const { page } = admin;
  // Status 503 is normal during an election, which a loaded machine can cause.
  page.on(
    'response',
    (response) =>
      response.status() >= 400 && response.status() !== 503 && refused.push(`${response.status()} ${response.url()}`),
  );
  await page.goto(`${serverUrl}/console`);
  await check(admin, 'sign-in', [/Sign in to Hydrascale Use single sign-on API key .*is not encrypted/]);
  await admin.signIn(await createKey());
  await check(admin, 'first run', [/Set up your tailnet 2 of 6 done .*Add first node .*No nodes yet/]);
  // An open page would load its data again after each change.
  await page.goto('about:blank');
  await fillTailnet(admin);
  await page.route('**/api/v1/cluster/history', (route) => route.fulfill({ json: createHistory() }));
  await serveArchive(page);
  const guides = await (await page.request.get(`${serverUrl}/console/guides`)).text();
  for (const [location, patterns] of Object.entries(PAGES)) {
    await admin.visit(location);
    // The text of the page does not include the editor, which has a shadow root.
    if (location === 'policy') await admin.see('// Teams. Access follows the team');
    await check(admin, location, patterns);
    const anchor = (await page.getByRole('link', { name: 'Guide for this page' }).getAttribute('href')).split('#')[1];
    assert.ok(guides.includes(` id="${anchor}"`), `${location}: the guides have no ${anchor}`);
  }
  await showConnections(admin);
  await pageThroughNodes(admin);
  await page.goto(`${serverUrl}/console/guides#grant-temporary-access`);
  await check(admin, 'guide', [/^Console Grant temporary access /]);
  assert.deepEqual(refused, []);
};

async function showConnections(admin) {
  await admin.visit('users/2');
  await admin.choose('Show: All access', 'Unused for 90 days');
  await admin.seeNo('or later');
  await admin.click('Show connections');
  await check(admin, 'connections', [
    /Unused for 90 days .*unused since .*3 rows from .*has lost events .*tcp:443 .*via gateway .*All traffic/,
    /ada\.lovelace from ada-lovelace-laptop gateway tcp:443 1,204 1\.4 MiB sent 45\.8 MiB received/,
  ]);
  const [file] = await Promise.all([admin.page.waitForEvent('download'), admin.click('Export CSV of the connections')]);
  assert.match(fs.readFileSync(await file.path(), 'utf8'), /"","tag:ci","ci-7","10\.1\.0\.80","udp","53","1204"/);
}

async function pageThroughNodes(admin) {
  await admin.visit('nodes');
  for (const last of [100, 200, 300]) {
    await admin.see(new RegExp(`^${last - 99} to ${last} of 302`));
    await admin.click('Next page');
  }
  await admin.seeRow('wiki-2');
}

/** Creates a company, and adds the clients `web` and `gateway`, whose ids are 301 and 302. */
async function fillTailnet(admin) {
  await createCompany(admin);
  await ask({ join: ['web', ''] });
  await ask({ join: ['gateway', '--advertise-routes=10.1.0.0/16,10.2.0.0/16'] });
  await administer('nodes tag -i 301 -t tag:prod-web');
  await administer('nodes tag -i 302 -t tag:router');
  await administer('nodes approve-routes -i 302 -r 10.1.0.0/16');
  await administer('dns add wiki.example.com 10.1.0.80');
  await administer('services create svc:shop --ports tcp:80');
  await clientSees('web', 'serve --service=svc:shop --http=80 text:shop', '');
  await ask({ beginLogin: 'phone' });
}

async function check(admin, name, patterns) {
  const { page } = admin;
  await page.mouse.move(0, 0);
  for (const [mode, { colorScheme, width, axeRules }] of Object.entries(MODES)) {
    const what = `${name}, ${mode}`;
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 760 });
    for (const pattern of mode === 'phone' ? patterns.slice(0, 1) : patterns) await seeText(page, pattern, what);
    assert.deepEqual(await page.evaluate(appearance), { width, colorScheme }, what);
    if (mode === 'light') await admin.checkTables(what);
    await admin.checkAxe(what, axeRules);
    if (process.env.PICTURES)
      await page.screenshot({ path: `${process.env.PICTURES}/${what.replace(/\W+/g, '-')}.png`, fullPage: true });
  }
  await page.emulateMedia({ colorScheme: 'light' });
  await page.setViewportSize({ width: MODES.light.width, height: 760 });
}

/** Waits until the visible text of the page matches. */
function seeText(page, pattern, what) {
  const matches = (pattern) => pattern.test(document.body.innerText.replace(/\s+/g, ' '));
  return page.waitForFunction(matches, pattern, { polling: 250 }).catch((cause) => {
    throw new Error(`${what}: the page does not show ${pattern}`, { cause });
  });
}

/** Returns the width of the content, and the mode that the colour of the text belongs to. */
function appearance() {
  const red = Number(getComputedStyle(document.querySelector('h1')).color.match(/\d+/)[0]);
  return { width: document.documentElement.scrollWidth, colorScheme: red > 128 ? 'dark' : 'light' };
}

module.exports.check = check;
