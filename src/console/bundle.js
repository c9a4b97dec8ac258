// Writes the console to dist/: one document with its script and styles, the script of the editor, the guides, the
// player's document, each also with gzip, and their Content-Security-Policies.
const { createHash } = require('node:crypto');
const fs = require('node:fs');
const { gzipSync } = require('node:zlib');
const { buildSync } = require('esbuild');
const { guides } = require('./guides');

/** Limit of the compressed document. */
const COMPRESSED_BYTES_MAX = 300_000;

process.chdir(__dirname);
const options = { bundle: true, minify: true, target: 'es2023', outdir: 'dist', write: false };
const build = (entry, more) => buildSync({ ...options, entryPoints: [entry], ...more }).outputFiles;
const hash = (text) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;

/** Puts the script and the styles of an entry point into a document. */
function page(template, entry, define) {
  const files = build(entry, { format: 'esm', define });
  const [script, style] = ['.js', '.css'].map((end) => files.find((file) => file.path.endsWith(end)).text);
  const html = fs
    .readFileSync(template, 'utf8')
    .replace(/{{ (script|style) }}/g, (_, name) => ({ script, style })[name]);
  return { html, script, style };
}

const [{ text: editor }] = build('app/policy/codemirror/views.ts', { globalName: 'editorViews' });
const { html, script, style } = page('console.html', 'app/main.tsx', { EDITOR_INTEGRITY: hash(editor) });
const player = page('player.html', 'app/player/main.ts');

const policy =
  `default-src 'none'; script-src ${hash(script)} ${hash(editor)}; style-src ${hash(style)}; connect-src 'self'; ` +
  `img-src data:; frame-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; ` +
  `require-trusted-types-for 'script'; trusted-types editor`;
// The player needs WebAssembly, and builds its controls from strings. In return it gets no origin and no requests.
const playerPolicy =
  `default-src 'none'; script-src ${hash(player.script)} 'wasm-unsafe-eval'; style-src ${hash(player.style)}; ` +
  `base-uri 'none'; form-action 'none'; frame-ancestors 'self'; sandbox allow-scripts`;
const compressed = gzipSync(html, { level: 9 });
if (compressed.length > COMPRESSED_BYTES_MAX)
  throw new Error(`the console has ${compressed.length} bytes with gzip; the limit is ${COMPRESSED_BYTES_MAX}`);

const guidesHtml = guides(style);
const outputs = {
  'console.html': html,
  'console.html.gz': compressed,
  'console.csp': policy,
  'editor.js': editor,
  'editor.js.gz': gzipSync(editor, { level: 9 }),
  'guides.html': guidesHtml,
  'guides.html.gz': gzipSync(guidesHtml, { level: 9 }),
  'player.html': player.html,
  'player.html.gz': gzipSync(player.html, { level: 9 }),
  'player.csp': playerPolicy,
};
for (const [name, content] of Object.entries(outputs)) {
  // An unchanged file keeps its time, so that cargo compiles nothing.
  const [path, bytes] = [`dist/${name}`, Buffer.from(content)];
  if (!fs.existsSync(path) || !fs.readFileSync(path).equals(bytes)) fs.writeFileSync(path, bytes);
}
