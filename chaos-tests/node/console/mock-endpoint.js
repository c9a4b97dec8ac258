// An endpoint for webhooks on loopback. It refuses the events of a path that contains "down".
const { once } = require('node:events');
const http = require('node:http');

/** Returns its URL. */
async function startEndpoint() {
  const server = http.createServer((request, response) =>
    response.writeHead(request.url.includes('down') ? 500 : 204).end(),
  );
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `http://127.0.0.1:${server.address().port}`;
}

module.exports = { startEndpoint };
