// Frame of the console: navigation, the current page, and the state of the connection.

import { storedKey } from './api';
import { type Child, Fragment, h, mount, redraw, useEffect } from './dom';
import { OpenDialog, closeDialog } from './form';
import { can, live, startProbes } from './live';
import { Audit } from './pages/audit';
import { Cluster } from './pages/cluster';
import { Dns } from './pages/dns';
import { Keys } from './pages/keys';
import { Logins } from './pages/logins';
import { Machines } from './pages/machines';
import { Network } from './pages/network';
import { Policy } from './pages/policy';
import { Users } from './pages/users';
import { route } from './route';
import { SignIn, finishSignIn, mainConsole, signOut } from './sign_in';
import { duration } from './text';
import { Button, Message, Notice } from './ui';

/** Pages by their path, with the scopes of which a session needs one. */
const PAGES = new Map<string, { title: string; Page: () => Child; scopes: string[] }>([
  ['machines', { title: 'Machines', Page: Machines, scopes: ['devices:core'] }],
  ['network', { title: 'Network', Page: Network, scopes: ['devices:core', 'policy_file'] }],
  ['policy', { title: 'Policy', Page: Policy, scopes: ['policy_file'] }],
  ['users', { title: 'Users', Page: Users, scopes: ['users'] }],
  ['logins', { title: 'Logins', Page: Logins, scopes: ['devices:core'] }],
  ['keys', { title: 'Keys', Page: Keys, scopes: ['auth_keys', 'api_access_tokens'] }],
  ['dns', { title: 'DNS', Page: Dns, scopes: ['dns'] }],
  ['cluster', { title: 'Cluster', Page: Cluster, scopes: ['cluster'] }],
  ['audit', { title: 'Audit log', Page: Audit, scopes: ['logs:configuration'] }],
]);

const isReadable = (scopes: string[]) => scopes.some((scope) => can(`${scope}:read`));

function App() {
  live.confirmedAt = Infinity;
  if (!storedKey() || live.refusal) return <SignIn />;
  // The outage is last, because it needs the age of the page's data.
  return (
    <>
      {live.session && <Header />}
      {live.session && <Main />}
      <OpenDialog />
      <Outage />
    </>
  );
}

const Header = () => (
  <header>
    <strong>Hydrascale</strong>
    <nav aria-label="Pages">
      {[...PAGES]
        .filter(([, page]) => isReadable(page.scopes))
        .map(([path, { title }]) => (
          <a key={path} href={`#/${path}`} aria-current={path === route().page && 'page'}>
            {title}
          </a>
        ))}
    </nav>
    <span class="account">
      {live.session?.user && `${live.session.user.name} (${live.session.role})`}
      <Button onClick={signOut}>Sign out</Button>
    </span>
  </header>
);

function Main() {
  const { page, id } = route();
  const { title, Page, scopes } = PAGES.get(page) ?? { title: 'Page not found', scopes: [] };
  useEffect(() => void (document.title = `${title} · Hydrascale`), [title]);
  return (
    <main key={`${page}/${id}`} tabindex="-1">
      <h1>{title}</h1>
      {Page && isReadable(scopes) && <Page />}
      {Page && !isReadable(scopes) && (
        <Notice tone="warn">This page needs the permission {scopes[0]}:read. Ask an administrator for it.</Notice>
      )}
    </main>
  );
}

function Outage() {
  if (!live.outage) return null;
  const age = Date.now() - live.confirmedAt;
  return (
    <div class="outage" role="alert">
      <strong>{live.outage.status === 503 ? 'The replica has no quorum.' : 'The replica does not answer.'}</strong>{' '}
      {age >= 0 && <span aria-live="off">This page shows data from {duration(age)} ago. </span>}
      {mainConsole ? (
        <a href={mainConsole + location.hash}>Continue on another replica.</a>
      ) : (
        'Trying other replicas.'
      )}{' '}
      <small>
        <Message
          text={`Reason: ${live.outage.message}. For details, run \`hydrascale cluster status\` on a replica.`}
        />
      </small>
    </div>
  );
}

async function start() {
  if (route().page === 'sign-in') await finishSignIn();
  startProbes();
  mount(App, document.getElementById('app')!);
  let shown = route();
  addEventListener('hashchange', () => {
    // A link that is pasted into an open console does not load the page again.
    if (route().page === 'sign-in') return location.reload();
    const isNewPage = shown.page !== route().page || shown.id !== route().id;
    shown = route();
    closeDialog();
    redraw();
    if (!isNewPage) return;
    scrollTo(0, 0);
    queueMicrotask(() => document.querySelector('main')?.focus({ preventScroll: true }));
  });
}

start();
