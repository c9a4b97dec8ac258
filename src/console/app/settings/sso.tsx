// State of single sign-on, its test, and its grace period.

import { path } from '../api';
import { DialogButton, openDialog } from '../form';
import { chips } from '../keys/tables';
import { can, change, read } from '../live';
import type {
  GetGracePeriodResponse,
  GetOidcTestResponse,
  OidcTestReport as Report,
  StartOidcTestResponse,
} from '../openapi';
import { useRedraw } from '../redraw';
import { server } from '../settings';
import { count, some } from '../text';
import { Code, Facts, Loaded, Message, Notice, Section } from '../ui';
import { readUsers } from '../users/list';
import { OnOff, Setting } from './rows';

export function SingleSignOn() {
  const users = readUsers().data?.users ?? [];
  const provided = users.filter((it) => it.providerId).length;
  const inGrace = (can('users:read') && read<GetGracePeriodResponse>('/v1/oidc/grace').data?.users) || [];
  const about = server.hasSso
    ? `Users log in at your identity provider.${provided ? ` It has supplied ${count(provided, 'user')}.` : ''}`
    : 'To let users log in at an identity provider, add the section oidc to the configuration file of each replica.';
  return (
    <Section title="Single sign-on">
      <div class="card">
        <Setting title="OpenID Connect" about={about}>
          <OnOff isOn={server.hasSso} />
          {server.hasSso && can('users') && <DialogButton dialog={test}>Test login</DialogButton>}
        </Setting>
        {inGrace.length > 0 && <Grace users={inGrace} />}
      </div>
    </Section>
  );
}

function Grace({ users }: GetGracePeriodResponse) {
  const names = some(
    users.map((it) => it.name),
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
        users.some((it) => it.mustLogInBy) && (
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
  content: <p>A test shows what the provider sends about an account. It creates no user and no machine.</p>,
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
