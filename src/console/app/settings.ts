// Settings of the server that the page needs before a sign-in.

import { redraw } from './redraw';

export const server = {
  /** Value of `server_url`, without a slash at the end. */
  url: location.origin,
  /** True if users can sign in at an identity provider. */
  hasSso: false,
};

/** Returns the console behind the load balancer, if this page is not that one. */
export const mainConsole = () => new URL(server.url).origin !== location.origin && `${server.url}/console`;

const RETRY_MS = 1000;
const TIMEOUT_MS = 4000;
/** The settings also change with the configuration file, and the replica that has answered may have lagged. */
const MAX_AGE_MS = 5000;

let requestedAt = 0;

/** Returns false if no replica has answered. */
export async function refreshSettings() {
  const start = (requestedAt = performance.now());
  const init = { cache: 'no-store', signal: AbortSignal.timeout(TIMEOUT_MS) } as const;
  const response = await fetch('console/settings', init).catch(() => undefined);
  const settings = response?.ok && (await response.json().catch(() => undefined));
  if (!settings) return false;
  const hasChanged = settings.serverUrl !== server.url || settings.sso !== server.hasSso;
  if (hasChanged && start === requestedAt) {
    Object.assign(server, { url: settings.serverUrl, hasSso: settings.sso });
    redraw();
  }
  return true;
}

export const areSettingsOld = () => performance.now() - requestedAt > MAX_AGE_MS;

/** Loads the settings; repeats the request until a replica answers. */
export async function loadSettings() {
  while (!(await refreshSettings())) await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
}
