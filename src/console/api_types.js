// Writes the types of both APIs to app/, from the schemas of their OpenAPI documents. A browser test keeps the files
// in schemas/ equal to the server's documents.
const fs = require('node:fs');
const { compile } = require('json-schema-to-typescript');

const options = { unreachableDefinitions: true, additionalProperties: false, format: false };
for (const [version, name] of Object.entries({ v1: 'openapi', v2: 'openapi_v2' })) {
  const text = fs.readFileSync(`${__dirname}/schemas/${version}.json`, 'utf8');
  const $defs = JSON.parse(text.replaceAll('#/components/schemas/', '#/$defs/'));
  compile({ type: 'object', $defs }, 'Api', options).then((types) =>
    fs.writeFileSync(`${__dirname}/app/${name}.d.ts`, types),
  );
}
