// Requests to tests/console.rs, which owns the replicas and the clients.
const readline = require('node:readline');

const lines = readline.createInterface(process.stdin)[Symbol.asyncIterator]();
let answer = lines.next();

/** Sends a `Request` after the earlier ones, and returns its answer. */
function ask(request) {
  answer = answer.then(() => {
    console.log(`request ${JSON.stringify(request)}`);
    return lines.next();
  });
  return answer.then(({ value }) => JSON.parse(value));
}

const administer = (line) => ask({ administer: line });

/** Waits until the output of a client's command contains the text. */
const clientSees = (client, line, text) => ask({ expect: [client, line, text] });

const POLICY = `{
  // Developers use the database and the office network.
  "groups": {"group:dev": ["alice@"]},
  "tagOwners": {"tag:db": ["alice@"], "tag:web": ["alice@"]},
  "grants": [
    {"src": ["group:dev"], "dst": ["tag:db"], "ip": ["tcp:5432"]},
    {"src": ["autogroup:member"], "dst": ["autogroup:self"], "ip": ["*"]},
    {"src": ["group:dev"], "dst": ["10.1.0.0/16"], "ip": ["443"]},
  ],
  "tests": [{"src": "alice@", "accept": ["tag:db:5432"]}],
}
`;

/** The tests of the policy fail until a machine has `tag:db`. */
const FIRST_POLICY = POLICY.replace(/ +"tests".*\n/, '');

async function setPolicy(text) {
  require('node:fs').writeFileSync('policy.hujson', text);
  await administer(`policy set -f ${process.cwd()}/policy.hujson`);
}

/** Joins the clients laptop, db and router, whose ids are 1 to 3, and sets a policy. */
async function startTailnet() {
  await ask({ join: ['laptop', ''] });
  await ask({ join: ['db', ''] });
  await setPolicy(FIRST_POLICY);
  await ask({ join: ['router', '--advertise-routes=10.1.0.0/16,10.2.0.0/16'] });
  await administer('nodes tag -i 2 -t tag:db');
  await setPolicy(POLICY);
}

/** Registers machines of alice that stay offline. */
async function register(names) {
  const { key } = await administer('preauthkeys create -u 1 --reusable');
  await ask({ register: [key, names] });
}

/** Returns the position of the leader. Waits for the end of an election. */
const leader = () => ask('leader');

const createKey = () => administer('apikeys create');

module.exports = {
  FIRST_POLICY,
  POLICY,
  administer,
  ask,
  clientSees,
  createKey,
  leader,
  register,
  setPolicy,
  startTailnet,
};
