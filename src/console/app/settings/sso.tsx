// State of single sign-on, its test, and its grace period.

import { path } from '../api';
import { DialogButton, openDialog } from '../form';
import { chips } from '../keys/tables';
import { byTailnet, can, change, live, read } from '../live';
import type {
  GetGracePeriodResponse,
  GetOidcResponse,
  GetOidcTestResponse,
  OidcTestReport as Report,
  ProviderStatus,
  StartOidcTestResponse,
} from '../openapi';
import { useRedraw } from '../redraw';
import { server } from '../settings';
import { count, shortDuration, some } from '../text';
import { Code, Copyable, Facts, Loaded, Message, Notice, Section, Time } from '../ui';
import { OnOff, Setting } from './rows';

const EXAMPLE = `oidc:
  issuer: https://id.example.com
  client_id: hydrascale
  client_secret_path: /etc/hydrascale/oidc-secret
  allowed_domains: [example.com]
  pkce: {enabled: true}
  refresh_interval: 15m`;

export function SingleSignOn() {
  const status = can('users:read') ? read<GetOidcResponse>('/v1/oidc').data : undefined;
  const inGrace = (can('users:read') && read<GetGracePeriodResponse>('/v1/oidc/grace').data?.users) || [];
  const operator = 'An operator of the server chooses who can log in.';
  const about = server.hasSso
    ? `Users log in at your identity provider. ${byTailnet('Its settings are in the configuration file.', operator)}`
    : byTailnet('Let users log in at your identity provider.', operator);
  return (
    <Section title="Single sign-on">
      {status?.warnings.map(warning)}
      <div class="card">
        <Setting title="OpenID Connect" about={about}>
          <OnOff isOn={server.hasSso} />
          {server.hasSso && can('users') && <DialogButton dialog={test}>Test login</DialogButton>}
          {!server.hasSso && !live.session?.tailnet && <DialogButton dialog={setUp}>Set up</DialogButton>}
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
        : 'Every account of the provider',
    Roles:
      roles.length > 0
        ? roles.map(({ role, groups }) => (
            <div>
              {role}: {chips(groups)}
            </div>
          ))
        : 'Set on the page Users',
    Claims: Object.entries(provider.claims).map(([value, claim]) => (
      <div>
        {value} from <code>{claim}</code>
      </div>
    )),
    Refresh: refreshIntervalMs ? (
      <>
        Every {shortDuration(refreshIntervalMs)}; last refresh: {last(lastRefresh)}
      </>
    ) : (
      'Off: users are checked only when they log in'
    ),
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

const setUp = () => ({
  title: 'Set up single sign-on',
  content: (
    <ol>
      <li>
        Create a client at your provider, with this redirect URL. The guide has{' '}
        <a href="console/guides#providers" target="_blank">
          recipes for common providers
        </a>
        .
        <Code text={`${server.url}/oidc/callback`} what="the redirect URL" />
      </li>
      <li>
        Add this to the configuration file of each replica, with your values, and store the client's secret in the file
        that it names.
        <Code text={EXAMPLE} what="the configuration" />
      </li>
      <li>
        Run this on each replica, reload this page, and choose "Test login".
        <Code text="systemctl reload hydrascale" />
      </li>
    </ol>
  ),
});

function Grace({ users }: GetGracePeriodResponse) {
  const names = some(
    users.map((user) => user.name),
    5,
  );
  const lift = () => ({
    title: 'Lift the grace period',
    content: (
      <p>
        These users have access without a new login: {names}. They are not checked again until their next login, so
        first suspend those who have left.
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
      about={`The provider no longer confirms these users, who must log in again: ${names}.`}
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

const test = () => ({
  title: 'Test a login',
  submit: 'Create link',
  content: <p>A test shows what the provider sends about an account. It creates no user and no node.</p>,
  async action() {
    const link = await change<StartOidcTestResponse>('POST /v1/oidc/test');
    openDialog({ title: 'Test a login', content: <Test {...link} /> });
  },
});

function Test({ id, url }: StartOidcTestResponse) {
  useRedraw();
  const waiting = (
    <>
      <p>
        <a href={url} target="_blank" rel="noreferrer">
          Log in at the provider
        </a>
        , or send this link to the person whose account you test. It is valid for 15 minutes.
      </p>
      <Code text={url} what="the link" />
      <Notice tone="plain">Waiting for the login…</Notice>
    </>
  );
  const result = read<GetOidcTestResponse>(path`/v1/oidc/test/${id}`);
  return <Loaded from={result} show={({ report }) => (report ? <Result report={report} /> : waiting)} />;
}

function Result({ report }: { report: Report }) {
  const facts = {
    Provider: report.provider,
    Name: report.name,
    Email: report.email,
    Groups: report.groups.length > 0 ? chips(report.groups) : 'None',
    Role: report.role,
    'Refresh token': report.refreshToken,
  };
  return (
    <>
      <Notice tone={report.refusal ? 'bad' : 'good'}>
        <Message text={report.refusal ? `A login would be refused: ${report.refusal}` : 'A login would succeed.'} />
      </Notice>
      {report.warnings.map((text) => (
        <Notice tone="warn">
          <Message text={text} />
        </Notice>
      ))}
      <Facts facts={facts} />
      {report.claims && <Code text={report.claims} what="the claims" />}
    </>
  );
}
