// Takes the pictures of the guides. Everything in them is real, so they differ in each run.
const { createCompany } = require('./company');
const { administer, ask, clientSees, createKey, leader } = require('./fixture');

const DIR = `${__dirname}/../../../deploy/docs/pictures`;
/** Official clients that join the company: their user or their tag. The last one is the router. */
const CLIENTS = {
  'ada-desktop': 'ada.lovelace',
  'ben-desktop': 'ben.lovelace',
  'chloe-desktop': 'chloe.meyer',
  'elena-desktop': 'elena.silva',
  'build-runner': 'tag:ci',
  grafana: 'tag:monitoring',
  'orders-db': 'tag:prod-db',
  storefront: 'tag:prod-web',
  'office-gateway': 'tag:router',
};
/** Id of the first client, which follows the machines of the company. */
const FIRST_ID = 301;
/** Time that moves the outage away from the edge of the chart. */
const AFTER_OUTAGE_MS = 40_000;

module.exports = async ({ open }) => {
  const admin = await open();
  async function take(name, person = admin) {
    await person.settle();
    await person.page.mouse.move(0, 0);
    await person.page.screenshot({ path: `${DIR}/${name}.png` });
  }
  await ask({ setGroups: ['carol', ['ops']] });
  await admin.enterAs('carol');
  await admin.see('2 of 6 done');
  await take('first-run');
  await admin.page.goto('about:blank');
  admin.key = await createKey();
  await createCompany(admin);
  await administer('services create svc:shop --ports tcp:80');
  await joinClients();

  await admin.visit('nodes?q=is:connected');
  await admin.see(`${Object.keys(CLIENTS).length} connected`);
  await take('nodes');
  await admin.visit(`nodes/${FIRST_ID}`);
  await admin.fill('Destination', 'orders-db:5432');
  await admin.click('Check');
  await admin.see('No rule allows it.');
  await take('node');
  await admin.visit('network');
  await admin.see('destinations.');
  await take('network');
  await admin.visit('policy');
  await admin.editPolicy((text) =>
    text.replace('["group:sales"], "dst": ["tag:crm"]', '["group:sales"], "dst": ["tag:staging"]'),
  );
  await admin.click('Review changes');
  await admin.seeEffect('tcp:443');
  await take('policy-review');
  await admin.fill('Comment', 'Sales shows demos on staging');
  await admin.confirm('Save');
  await admin.select('ada-desktop');
  await admin.click('Rename');
  await admin.fill('Name', 'ada-workstation');
  await admin.confirm('Rename');
  await admin.visit('audit');
  await admin.see('ada-workstation');
  await take('audit');
  await helpOneself(await open(), admin, take);
  await failOver(admin, take);
};

async function joinClients() {
  let id = FIRST_ID;
  for (const [name, owner] of Object.entries(CLIENTS)) {
    await ask({ join: [name, owner === 'tag:router' ? '--advertise-routes=10.1.0.0/16' : ''] });
    await administer(owner.startsWith('tag:') ? `nodes tag -i ${id} -t ${owner}` : `nodes move -i ${id} -u ${owner}`);
    id += 1;
    // The first packets between two clients are relayed, and appear on the page Cluster.
    if (owner.startsWith('tag:')) await clientSees('ben-desktop', `ping -c 1 --until-direct=false ${name}`, 'pong');
  }
  await administer(`nodes approve-routes -i ${id - 1} -r 10.1.0.0/16`);
}

async function helpOneself(member, admin, take) {
  await member.enterAs('dave');
  await member.see('dave (member)');
  for (const kind of ['laptop', 'phone']) {
    await administer(`nodes move -i dev-kim-${kind} -u dave`);
    await administer(`nodes rename -i dev-kim-${kind} dave-${kind}`);
  }
  await administer('nodes expire -i dave-phone');
  await administer('access groups set finance --requesters autogroup:member --approvers group:ops --max 8h');
  await member.see('has expired');
  await member.see('wiki-1');
  await take('my-nodes', member);
  await member.goTo('Requests');
  await member.click('Request group:finance');
  await member.fill('Reason', 'Close the books for December');
  await member.confirm('Request');
  await member.page.close();
  await admin.goTo('Requests');
  await admin.see('Close the books');
  await take('requests');
}

async function failOver(admin, take) {
  await admin.visit('cluster');
  const victim = await leader();
  await ask({ kill: victim });
  await admin.see('1 replica down, tolerates no failures');
  await admin.see('stopped responding');
  await take('cluster-outage');
  await ask({ start: victim });
  await admin.page.waitForTimeout(AFTER_OUTAGE_MS);
  await admin.see('Healthy, tolerates 1 failure');
  await take('cluster');
}
