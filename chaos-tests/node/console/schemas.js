// Checks that the console's copy of the API's schemas is current. UPDATE_GOLDENS=1 replaces it.
const assert = require('node:assert/strict');
const fs = require('node:fs');

const DIR = `${__dirname}/../../../src/console/schemas`;

/** Returns the schemas of an OpenAPI document, one in each line, without their descriptions. */
function format({ components }) {
  const withoutText = (key, value) => (key === 'description' && typeof value === 'string' ? undefined : value);
  const line = ([name, schema]) => `"${name}": ${JSON.stringify(schema, withoutText)}`;
  return `{\n${Object.entries(components.schemas).map(line).join(',\n')}\n}\n`;
}

async function checkSchemas({ page, serverUrl }) {
  for (const version of ['v1', 'v2']) {
    const file = `${DIR}/${version}.json`;
    const text = format(await (await page.request.get(`${serverUrl}/api/${version}/openapi.json`)).json());
    if (process.env.UPDATE_GOLDENS) fs.writeFileSync(file, text);
    assert.ok(fs.readFileSync(file, 'utf8') === text, `${file} is outdated: run this with UPDATE_GOLDENS=1`);
  }
}

module.exports = { checkSchemas };
