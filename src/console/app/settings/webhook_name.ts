// Name of a webhook on the screen. Pure.

/** Number of characters at the end of a URL that are too few to give a secret away. */
const END_LENGTH = 4;

/** Returns the host and the end of the path. The user, the path and the query of a URL can be a secret. */
export function endpointOf(url: string) {
  const [, host = '', path = ''] = /\/\/(?:[^/?#]*@)?([^/?#]*)\/?([^?#]*)/.exec(url) ?? [];
  if (!path) return host;
  return `${host}/${path.length > END_LENGTH ? '…' : ''}${path.slice(-END_LENGTH)}`;
}
