// Runs one script of the console's tests: main.js SCRIPT SERVER_URL CHROMIUM HYDRASCALE
// tests/console.rs starts it, with a cluster that has the user alice.
const fs = require('node:fs');
const { chromium } = require('playwright-core');
const { Admin } = require('./admin');
const { ask } = require('./fixture');

const [script, serverUrl, executablePath, program] = process.argv.slice(2);
const DEBUGGING_PORT = 9222;

async function main() {
  // The layout must not depend on the fonts of the host.
  const fonts = `<dir>/usr/share/fonts/truetype/liberation</dir><cachedir>${process.cwd()}/fonts</cachedir>
    <match><edit name="family" mode="append_last"><string>Liberation Sans</string></edit></match>`;
  fs.writeFileSync('fonts.conf', `<fontconfig>${fonts}</fontconfig>`);
  const browser = await chromium.launch({
    executablePath,
    env: { ...process.env, FONTCONFIG_FILE: `${process.cwd()}/fonts.conf` },
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--no-proxy-server',
      '--ignore-certificate-errors',
      `--remote-debugging-port=${DEBUGGING_PORT}`,
      // A document from disk has no address, so Chromium takes it for a public page, which may not call private ones.
      ...(process.env.CONSOLE_DIST ? ['--ip-address-space-overrides=10.0.0.0/8=public,127.0.0.0/8=public'] : []),
    ],
  });
  const admins = [];
  const open = async (url = serverUrl) => admins[admins.push(await Admin.open(browser, url)) - 1];
  try {
    await require(`./${script}`)({ open, serverUrl, program, port: DEBUGGING_PORT });
    for (const admin of admins) admin.checkClean();
  } catch (error) {
    for (const [index, admin] of admins.entries()) error.stack += await admin.describe(`failure-${index}.png`);
    throw error;
  } finally {
    await browser.close();
  }
}

const fail = (error) => ask({ fail: error.stack });
process.on('uncaughtException', fail);
main().then(() => ask('finish'), fail);
