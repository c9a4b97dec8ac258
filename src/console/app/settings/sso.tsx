// State of single sign-on, and its grace period.

import { DialogButton } from '../form';
import { chips } from '../keys/tables';
import { byTailnet, can, change, live, read } from '../live';
import type { GetGracePeriodResponse, GetOidcResponse, ProviderStatus } from '../openapi';
import { server } from '../settings';
import { count, exactDuration, some } from '../text';
import { Copyable, Facts, Message, Notice, Section, Time } from '../ui';
import { OnOff, Setting } from './rows';
import { removeProvider, setUpProvider } from './sso_provider';
import { test } from './sso_test';

export function SingleSignOn() {
  const status = can('users:read') ? read<GetOidcResponse>('/v1/oidc').data : undefined;
  const inGrace = (can('users:read') && read<GetGracePeriodResponse>('/v1/oidc/grace').data?.users) || [];
  const stored = status?.storedSettings;
  const operator = 'A server operator chooses who can log in.';
  const about = server.hasSso
    ? `Users log in with your identity provider. ${byTailnet('', operator)}`
    : byTailnet('Let users log in with your identity provider.', operator);
  return (
    <Section title="Single sign-on">
      {status?.warnings.map(warning)}
      <div class="card">
        <Setting title="OpenID Connect" about={about}>
          <OnOff isOn={server.hasSso} />
          {server.hasSso && can('users') && <DialogButton dialog={test}>Test login</DialogButton>}
          {!server.hasSso && !stored && !live.session?.tailnet && (
            <DialogButton dialog={() => setUpProvider()}>Set up</DialogButton>
          )}
          {stored && (
            <DialogButton about="single sign-on" dialog={() => setUpProvider(stored, status?.storedRevision)}>
              Change
            </DialogButton>
          )}
          {stored && can('cluster:secrets') && (
            <DialogButton about="single sign-on" kind="destructive" dialog={removeProvider}>
              Remove
            </DialogButton>
          )}
        </Setting>
        {status?.providers.map((provider) => (
          <Provider key={provider.name} provider={provider} redirectUrl={status.redirectUrl} />
        ))}
        {inGrace.length > 0 && <Grace users={inGrace} />}
      </div>
    </Section>
  );
}

const warning = (text: string) => (
  <Notice tone="warn">
    <Message text={text} />
  </Notice>
);

function Provider({ provider, redirectUrl }: { provider: ProviderStatus; redirectUrl: string }) {
  const { allowedDomains, allowedUsers, allowedGroups, roles, refreshIntervalMs, lastRefresh, scim } = provider;
  const lists = { domain: allowedDomains, address: allowedUsers, group: allowedGroups };
  const allowed = Object.entries(lists).filter(([, list]) => list.length > 0);
  const last = (at?: string | null) => (at ? <Time at={at} /> : 'none yet');
  const facts = {
    Provider: `${provider.name}, with ${count(provider.users, 'user')}`,
    Issuer: <Copyable text={provider.issuer} />,
    'Redirect URL': <Copyable text={redirectUrl} />,
    'Allowed users':
      allowed.length > 0
        ? allowed.map(([kind, list]) => (
            <div>
              By {kind}: {some(list, 10)}
            </div>
          ))
        : 'All accounts at the provider',
    Roles:
      roles.length > 0
        ? roles.map(({ role, groups }) => (
            <div>
              {role}: {chips(groups)}
            </div>
          ))
        : 'Set on the Users page',
    Claims: Object.entries(provider.claims).map(([value, claim]) => (
      <div>
        {value} from <code>{claim}</code>
      </div>
    )),
    Refresh: refreshIntervalMs ? (
      <>
        Every {exactDuration(refreshIntervalMs)}; last refresh: {last(lastRefresh)}
      </>
    ) : (
      'Off: users are checked only when they log in'
    ),
    Source: provider.isStored ? 'Stored in the cluster' : 'Configuration file',
    SCIM: !scim ? (
      'Off'
    ) : (
      <>
        {scim.required ? 'Required' : 'Optional'}, with {count(scim.users, 'user')} and {count(scim.groups, 'group')};
        last change: {last(scim.lastChange)}
      </>
    ),
  };
  return (
    <div class="provider">
      {provider.alarms.map(warning)}
      <Facts facts={facts} />
    </div>
  );
}

function Grace({ users }: GetGracePeriodResponse) {
  const names = some(
    users.map((user) => user.name),
    5,
  );
  const lift = () => ({
    title: 'Lift the grace period',
    content: (
      <p>
        These users will have access without logging in again: {names}. They are not checked again until their next
        login, so first suspend those who have left.
      </p>
    ),
    action: () => change('POST /v1/oidc/grace/lift'),
  });
  const end = () => ({
    title: 'End the grace period',
    content: <p>These users are suspended until they log in again: {names}.</p>,
    isDestructive: true,
    action: () => change('POST /v1/oidc/grace/end'),
  });
  return (
    <Setting
      title="Grace period"
      about={`The provider no longer confirms these users, so they must log in again: ${names}.`}
    >
      {can('users') && [
        <DialogButton dialog={lift}>Restore access</DialogButton>,
        users.some((user) => user.mustLogInBy) && (
          <DialogButton kind="destructive" dialog={end}>
            Suspend now
          </DialogButton>
        ),
      ]}
    </Setting>
  );
}
