// Lighthouse's scores of each page, with its default simulation of a slow phone. It requires TLS.
// CPU_SLOWDOWN replaces the factor 4 of that simulation, which assumes a fast desktop computer.
const { ask, createKey, startTailnet } = require('./fixture');
const { summarise } = require('./profile');

const PACKAGES = `${process.env.NODE_PATH}/../../lighthouse/node_modules`;
const PAGES = ['nodes', 'network', 'policy', 'users', 'services', 'keys', 'dns', 'cluster', 'audit', 'settings'];

// Lighthouse can leave a poll running after it has closed its session, as seen on the page of the cluster.
process.on('unhandledRejection', (error) => {
  if (!/(Session|Target|navigated or) closed/.test(error.protocolError)) throw error;
});

module.exports = async ({ serverUrl, port }) => {
  const { default: lighthouse } = await import(`${PACKAGES}/lighthouse/core/index.js`);
  const browser = await require(`${PACKAGES}/puppeteer-core`).connect({ browserURL: `http://127.0.0.1:${port}` });
  await startTailnet();
  const key = await createKey();
  for (const name of PAGES) {
    const page = await browser.newPage();
    await page.evaluateOnNewDocument((key) => origin !== 'null' && sessionStorage.setItem('hydrascale.key', key), key);
    const flags = {
      onlyCategories: ['performance', 'best-practices', 'accessibility'],
      throttling: { cpuSlowdownMultiplier: Number(process.env.CPU_SLOWDOWN ?? 4) },
      disableFullPageScreenshot: true,
    };
    const { lhr, artifacts } = await lighthouse(`${serverUrl}/console#/${name}`, flags, undefined, page);
    if (!(await page.$('nav'))) throw new Error(`Lighthouse did not see the page ${name}`);
    const scores = Object.values(lhr.categories).map(({ title, score }) => `${title} ${Math.round(100 * score)}`);
    scores.push(`CPU index ${Math.round(lhr.environment.benchmarkIndex)}`);
    const weighted = Object.values(lhr.categories).flatMap((category) =>
      category.auditRefs.filter(({ weight }) => weight > 0),
    );
    const weak = weighted.map(({ id }) => lhr.audits[id]).filter(({ score }) => score !== null && score < 0.9);
    await ask({
      measured: [name, [...scores, ...weak.map((audit) => `${audit.id} ${audit.displayValue ?? 'fails'}`)].join(', ')],
    });
    await ask({ measured: [`profile of ${name}`, summarise(artifacts.Trace.traceEvents)] });
    await page.close();
  }
};
