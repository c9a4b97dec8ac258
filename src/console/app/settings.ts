// Settings of the server that the page needs before a sign-in.

export const server = {
  /** Value of `server_url`, without a slash at the end. */
  url: location.origin,
  /** True if users can sign in at an identity provider. */
  hasSso: false,
};

/** Returns the console behind the load balancer, if this page is not that one. */
export const mainConsole = () => new URL(server.url).origin !== location.origin && `${server.url}/console`;

const RETRY_MS = 1000;

/** Loads the settings; repeats the request until a replica answers. */
export async function loadSettings(): Promise<void> {
  const response = await fetch('console/settings').catch(() => undefined);
  const settings = response?.ok && (await response.json().catch(() => undefined));
  if (settings) return void Object.assign(server, { url: settings.serverUrl, hasSso: settings.sso });
  await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  return loadSettings();
}
