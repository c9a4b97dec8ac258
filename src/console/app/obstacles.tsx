// Reasons for which a session cannot use a page, each with its remedy.

import { Form } from './form';
import { can, live } from './live';
import { MissingScope } from './missing_scope';
import { PERSON, type PageEntry } from './pages';
import { server } from './settings';
import { startSso } from './sign_in';
import type { User } from './types';
import { Notice, Page } from './ui';

/** Pages that only the console of the first tailnet has. */
const CLUSTER_PAGES = ['cluster', 'tailnets'];

/** Scopes for the changes on a page. */
const CHANGE_SCOPES: Record<string, string[]> = {
  nodes: ['devices:core'],
  users: ['users'],
  groups: ['policy_file'],
  services: ['services'],
  routes: ['devices:routes'],
  dns: ['dns'],
  policy: ['policy_file'],
  logins: ['devices:core'],
  keys: ['auth_keys', 'api_access_tokens', 'oauth_keys', 'federated_keys'],
  cluster: ['cluster', 'cluster:secrets'],
  tailnets: ['tailnets'],
  settings: ['feature_settings', 'webhooks', 'policy_file', 'logs:configuration'],
};

/** Returns the user of the session if that user has no rights at present. */
export function blockedUser() {
  const user = live.session?.user;
  return user?.suspensionReason || user?.mustLogInBy ? user : undefined;
}

/** Replaces every page. */
export function BlockedAccount({ user: { suspensionReason, suspendedBy = [] } }: { user: User }) {
  const mayLogIn = suspendedBy.every((source) => source === 'provider');
  return (
    <Page title={suspensionReason ? 'Your account is suspended' : 'Sign in again'}>
      <Notice tone="bad">
        {suspensionReason
          ? `You and your nodes have no access, because ${suspensionReason}. `
          : 'The identity provider no longer confirms your account. '}
        {mayLogIn ? 'Sign in again. If that fails, ask an administrator.' : 'Ask an administrator to restore it.'}
      </Notice>
      {mayLogIn && server.hasSso && <Form submit="Use single sign-on" action={startSso} />}
    </Page>
  );
}

export function ClosedTailnet() {
  const { tailnet, tailnetState, seesTailnets } = live.session!;
  if (!tailnetState) return null;
  return (
    <Notice tone="bad">
      <strong>{`The tailnet ${tailnet} is ${tailnetState}.`}</strong> Its nodes and credentials have no access, and this
      console is read-only. {seesTailnets && <a href="/console#/tailnets">Restore it on the Tailnets page.</a>}
    </Notice>
  );
}

/** Replaces a page that the session may not read. */
export const Unreadable = ({ entry }: { entry: PageEntry }) => (
  <Page title={entry.title}>
    <Remedy entry={entry} />
  </Page>
);

function Remedy({ entry: { path, scopes } }: { entry: PageEntry }) {
  const { tailnet, user } = live.session!;
  if (tailnet && CLUSTER_PAGES.includes(path))
    return (
      <Notice tone="plain">
        This page is for the operators of the server, in the <a href={`/console#/${path}`}>first tailnet's console</a>.
      </Notice>
    );
  const scope = scopes.find((one) => one !== PERSON);
  // A session that can change everything else should not need a third link to make changes here.
  if (scope && !(scopes.includes(PERSON) && user))
    return <MissingScope what="Using this page" scopes={[can('all') ? scope : `${scope}:read`]} />;
  return (
    <Notice tone="warn">
      To use this page, sign in with single sign-on. If you already have, ask an administrator to turn on the member
      page.
    </Notice>
  );
}

/** Explains below a page why it lacks some of its buttons. */
export function HiddenActions({ entry: { path } }: { entry: PageEntry }) {
  const scopes = CHANGE_SCOPES[path] ?? [];
  if (scopes.every(can) || live.session!.tailnetState) return null;
  return (
    <details class="hidden-actions">
      <summary>Some actions are hidden, because this session does not have their permission</summary>
      <MissingScope what="Making every change on this page" scopes={scopes} />
    </details>
  );
}
