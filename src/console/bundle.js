// Writes the console to dist/: one document with its script and styles, the same with gzip, and its
// Content-Security-Policy.
const { createHash } = require('node:crypto');
const fs = require('node:fs');
const { gzipSync } = require('node:zlib');
const { buildSync } = require('esbuild');

/** Limit of the compressed document, which includes the editor. */
const COMPRESSED_BYTES_MAX = 300_000;

process.chdir(__dirname);
const options = { bundle: true, minify: true, format: 'esm', target: 'es2023', outdir: 'dist', write: false };
const { outputFiles } = buildSync({ ...options, entryPoints: ['app/main.tsx'] });
const [script, style] = ['.js', '.css'].map((end) => outputFiles.find((file) => file.path.endsWith(end)).text);

const hash = (text) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;
const policy =
  `default-src 'none'; script-src ${hash(script)}; style-src ${hash(style)}; connect-src 'self'; img-src data:; ` +
  `base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'`;
const html = fs
  .readFileSync('console.html', 'utf8')
  .replace(/{{ (script|style) }}/g, (_, it) => ({ script, style })[it]);
const compressed = gzipSync(html, { level: 9 });
if (compressed.length > COMPRESSED_BYTES_MAX)
  throw new Error(`the console has ${compressed.length} bytes with gzip; the limit is ${COMPRESSED_BYTES_MAX}`);

for (const [name, content] of Object.entries({ html, 'html.gz': compressed, csp: policy })) {
  // An unchanged file keeps its time, so that cargo compiles nothing.
  const [path, bytes] = [`dist/console.${name}`, Buffer.from(content)];
  if (!fs.existsSync(path) || !fs.readFileSync(path).equals(bytes)) fs.writeFileSync(path, bytes);
}
