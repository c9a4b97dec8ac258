// Writes app/openapi.d.ts, the types of API v1, from the schemas of its OpenAPI document. A browser test keeps
// schemas.json equal to the server's document.
const fs = require('node:fs');
const { compile } = require('json-schema-to-typescript');

const schemas = fs.readFileSync(`${__dirname}/schemas.json`, 'utf8').replaceAll('#/components/schemas/', '#/$defs/');
const options = { unreachableDefinitions: true, additionalProperties: false, format: false };
compile({ type: 'object', $defs: JSON.parse(schemas) }, 'Api', options).then((text) =>
  fs.writeFileSync(`${__dirname}/app/openapi.d.ts`, text),
);
