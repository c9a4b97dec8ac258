// Sign-in with an API key, with a link that works once, or at an identity provider (authorization code with PKCE, RFC 7636).

import { ApiError, OWNS_KEY, WAS_SIGNED_IN, asError, call, storeKey, storedKey } from './api';
import type { CreateSessionResponse } from './openapi';
import { redraw } from './redraw';
import { Form, openDialog } from './form';
import { linkCommand } from './link_command';
import { live, probe } from './live';
import { Readiness } from './readiness';
import { parameter, tailnetOfPage } from './route';
import { mainConsole, server } from './settings';
import { announceSignIn, announceSignOut } from './tabs';
import { Code, Logo, Message, Notice } from './ui';

const LOGIN = 'hydrascale.login';

/** Key of a link that waits for the user's consent. */
let offeredKey: string | undefined;

const keyCommand = () => `hydrascale apikeys create${tailnetOfPage() ? ` --tailnet ${tailnetOfPage()}` : ''}`;

export const SignIn = () => (
  <main class="sign-in">
    <Logo />
    <h1>Sign in to Hydrascale</h1>
    <Readiness />
    {live.refusal && <Refusal error={live.refusal} />}
    {offeredKey && (
      <>
        <p>You opened a sign-in link. Use it only if you know who created it.</p>
        <Form submit="Use the link" action={() => redeemLink(offeredKey!)} />
      </>
    )}
    {server.hasSso && !mainConsole() && <Form submit="Use single sign-on" action={startSso} />}
    {server.hasSso && mainConsole() && (
      <p>
        Single sign-on is available at <a href={`${server.url}/console`}>{server.url}/console</a>.
      </p>
    )}
    <Form
      fields={[{ name: 'key', label: 'API key', type: 'password', hint: `To create one, run: ${keyCommand()}` }]}
      submit="Sign in"
      action={({ key }) => signInWith(key.trim())}
    />
    {!isSecureContext && <p class="quiet">This connection is not encrypted. Sign in only from a trusted network.</p>}
  </main>
);

function Refusal({ error: { status, message } }: { error: ApiError }) {
  const tailnet = tailnetOfPage();
  const isStranger = status === 403 && tailnet;
  // The server's advice is about API keys, which a person with a session has never seen.
  const isAboutKey = status === 401 && message.startsWith('the API key');
  const hasEnded = isAboutKey && ownsKey() && 'Your session has ended. Sign in again, or ask an administrator.';
  return (
    <>
      <Notice tone="bad">
        {isStranger ? `Your session has no rights in the tailnet ${tailnet}.` : hasEnded || <Message text={message} />}
      </Notice>
      {isStranger && (
        <>
          <p>Sign in to this tailnet below, or run this command on a replica and open the link that it prints:</p>
          <Code text={linkCommand(['all'], tailnet)} />
        </>
      )}
      {tailnet && storedKey() && (
        <p>
          <a href="/console">Return to your own tailnet</a>
        </p>
      )}
    </>
  );
}

/** Shown while `finishSignIn` waits for the server. */
export const SigningIn = () => (
  <main class="sign-in">
    <Logo />
    <h1>Signing in…</h1>
    <p role="status">Waiting for the server. Keep this page open.</p>
    <Readiness />
  </main>
);

async function signInWith(key: string) {
  if (!/^[!-~]+$/.test(key)) throw new ApiError('an API key contains only ASCII characters and no spaces', 400);
  await call('GET /v1/session', { key });
  storeKey(key, false);
  announceSignIn();
  await probe();
}

export async function startSso() {
  const { verifier, url } = await post('console/login', {});
  sessionStorage.setItem(LOGIN, JSON.stringify({ verifier, hash: location.hash }));
  location.assign(url);
}

/** Completes the sign-in whose secret is in the location. */
export const finishSignIn = () => (parameter('once') ? finishLink() : finishSso());

async function finishLink() {
  const key = parameter('once');
  history.replaceState(null, '', '#/');
  if (storedKey()) await probe();
  // Anyone can send such a link, and later changes would be made in the name of its key. A tab without a key also asks,
  // because a browser can freeze the tabs that are signed in.
  const isValidElsewhere = storedKey()
    ? live.refusal && live.refusal.status !== 401
    : localStorage.getItem(WAS_SIGNED_IN);
  if (isValidElsewhere) return void (offeredKey = key);
  if (!storedKey() || live.refusal) return redeemLink(key).catch((error) => (live.refusal = asError(error)));
  offerReplacement(key);
}

/** Continues with the key that another tab has sent. It can arrive while a link waits for consent. */
export async function adoptSignIn() {
  await probe();
  if (!offeredKey || live.refusal) return;
  offerReplacement(offeredKey);
  offeredKey = undefined;
}

function offerReplacement(key: string) {
  const content = (
    <>
      <p>
        You are already signed in. The link signs you in with a different key, which may have different permissions.
      </p>
      <Readiness />
    </>
  );
  openDialog({ title: 'Replace this session?', content, submit: 'Use the link', action: () => redeemLink(key) });
}

/** Exchanges the key of a link for that of a session. The server does this only once. */
async function redeemLink(key: string) {
  // The key is no longer in the location, so the user could not retry with a reload.
  const options = { key, retryMs: Infinity };
  const { apiKey } = await call<CreateSessionResponse>('POST /v1/session', options).catch((error) => {
    throw [401, 404].includes(asError(error).status)
      ? new ApiError('the link was already used or has expired; get a new one')
      : error;
  });
  offeredKey = undefined;
  // A key that this tailnet refuses can still work in other tabs.
  const replaced = live.refusal ? undefined : storedKey();
  if (ownsKey() && !live.refusal) await call('DELETE /v1/session');
  storeKey(apiKey, true);
  announceSignIn(replaced);
  await probe();
}

/** Exchanges the code with which the browser has returned. */
async function finishSso() {
  const [code, login] = [parameter('code'), JSON.parse(sessionStorage.getItem(LOGIN) ?? 'null')];
  sessionStorage.removeItem(LOGIN);
  history.replaceState(null, '', login?.hash || '#/');
  try {
    if (!login) throw new ApiError('the sign-in was started in another tab; start it again');
    const token = await post('cli/token', { grant_type: 'authorization_code', code, code_verifier: login.verifier });
    storeKey(token.access_token, true);
    announceSignIn();
  } catch (error) {
    if (!storedKey()) live.refusal = asError(error);
  }
  redraw();
}

const ownsKey = () => sessionStorage.getItem(OWNS_KEY) !== null;

/** Forgets the key, and revokes it if it was issued for this sign-in. */
export async function signOut() {
  try {
    if (ownsKey()) await call('DELETE /v1/session');
  } catch (thrown) {
    const { status, message } = asError(thrown);
    const content = <p>The session key stays valid for up to 12 hours. Reason: {message}</p>;
    const dialog = { title: 'The key was not revoked', content, submit: 'Sign out anyway', action: forgetKey };
    if (status !== 401) return openDialog(dialog);
  }
  await forgetKey();
}

async function forgetKey() {
  announceSignOut();
  localStorage.removeItem(WAS_SIGNED_IN);
  sessionStorage.clear();
  location.reload();
}

async function post(url: string, form: Record<string, string>) {
  const response = await fetch(url, { method: 'POST', body: new URLSearchParams(form) });
  const body = await response.json().catch(() => ({}));
  if (!response.ok) throw new ApiError(body.error_description ?? `the server returned status ${response.status}`);
  return body;
}
