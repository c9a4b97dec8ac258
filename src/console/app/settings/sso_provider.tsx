// Identity provider that is stored in the cluster. New settings take effect only after a test login.

import { asError, storedKey } from '../api';
import { type DialogProps, type Field, Form, type Values, closeDialog, openDialog, showWarnings } from '../form';
import { can, change, live } from '../live';
import { MissingScope } from '../missing_scope';
import type { OidcTestReport, TestOidcProviderResponse } from '../openapi';
import { refreshSettings, server } from '../settings';
import { Button, Code, Notice } from '../ui';
import { type Settings, fromForm, inFormWords, toForm } from './sso_form';
import { Test } from './sso_test';

const TITLE = 'Set up single sign-on';
/** The provider can be tested only with both. */
const SCOPES = ['cluster:secrets', 'users:read'];
const FIELDS: Field[] = [
  {
    name: 'issuer',
    label: 'Issuer',
    hint: 'For example, https://accounts.google.com.',
    check: (url) => url.includes('/.well-known/') && 'Enter only the part before /.well-known.',
  },
  { name: 'client_id', label: 'Client ID' },
  {
    name: 'clientSecret',
    label: 'Client secret',
    type: 'password',
    isOptional: true,
    hint: 'If a secret is stored, leave this empty to keep it.',
  },
  { name: 'allowed_domains', label: 'Allowed domains', isOptional: true, hint: 'For example, example.com.' },
  { name: 'allowed_users', label: 'Allowed email addresses', isOptional: true },
  {
    name: 'allowed_groups',
    label: 'Allowed groups',
    type: 'textarea',
    isOptional: true,
    hint: 'One per line. An account must match each list that is not empty.',
  },
  { name: 'allowAll', label: 'Allow every account if all three lists are empty', type: 'checkbox' },
  { name: 'scope', label: 'Scopes', isOptional: true, hint: 'Defaults to openid, profile and email.' },
  {
    name: 'refresh_interval',
    label: 'Refresh interval',
    isOptional: true,
    hint: 'How often accounts are checked, such as 15m; 0 for never. A new provider gets auto if it allows the check.',
  },
];

/** Values of the last test. They outlast the dialog, because a provider can fail a login without a way back. */
let tested: { key: string | null; revision: string; values: Values } | undefined;

/** `revision` is that of `stored`. */
export function setUpProvider(stored: Settings = {}, revision = ''): DialogProps {
  if (!SCOPES.every(can))
    return { title: TITLE, content: <MissingScope what="Setting up single sign-on" scopes={SCOPES} /> };
  const typed = tested?.key === storedKey() && tested.revision === revision ? tested.values : undefined;
  const reopen = () => openDialog(setUpProvider(stored, revision));
  const discard = <Button onClick={() => ((tested = undefined), reopen())}>Discard</Button>;
  const content = (
    <>
      {typed && (
        <Notice tone="plain" actions={discard}>
          These are the settings of your last test. They are not in use yet.
        </Notice>
      )}
      <p>
        Create a client at your provider, with this redirect URL. The guide has{' '}
        <a href="console/guides#identity-providers" target="_blank">
          recipes for common providers
        </a>
        .
      </p>
      <Code text={`${server.url}/oidc/callback`} what="the redirect URL" />
    </>
  );
  async function action(values: Values) {
    const body = { settings: fromForm(stored, values), clientSecret: values.clientSecret, allowAll: !!values.allowAll };
    const test = await change<TestOidcProviderResponse>('POST /v1/oidc/provider/test', body).catch((error) => {
      throw inFormWords(asError(error), FIELDS);
    });
    tested = { key: storedKey(), revision, values };
    const next = (report: OidcTestReport) =>
      !report.refusal && <TurnOn test={test} report={report} replaces={revision} />;
    const edit = (
      <p>
        <Button onClick={reopen}>Edit settings</Button>
      </p>
    );
    openDialog({ title: TITLE, content: [<Test {...test} next={next} />, edit] });
  }
  const fields = FIELDS.map((field) => ({ ...field, value: (typed ?? toForm(stored))[field.name] }));
  return { title: TITLE, submit: 'Test login', content, fields, action };
}

interface TurnOnProps {
  test: TestOidcProviderResponse;
  report: OidcTestReport;
  replaces: string;
}

function TurnOn({ test, report, replaces }: TurnOnProps) {
  const account = report.email || `${report.name} (no verified address)`;
  const label = `Make ${account} the owner`;
  // It starts unchecked, because anyone who has the link can be the tester.
  const fields: Field[] = test.needsOwner ? [{ name: 'makeOwner', label, type: 'checkbox' }] : [];
  async function action({ makeOwner }: Values) {
    await change('POST /v1/oidc/provider', { testId: test.id, owner: makeOwner ? report.providerId : '', replaces });
    tested = undefined;
    await refreshSettings();
    closeDialog();
    if (test.isOverridden) showWarnings(TITLE, ['The provider in the configuration file applies until you remove it.']);
  }
  return <Form fields={fields} submit="Use these settings" action={action} />;
}

export const removeProvider = (): DialogProps => ({
  title: 'Remove the identity provider',
  content: (
    <p>
      Its users can no longer log in, in any tailnet. Their nodes stay connected.
      {live.session?.user?.providerId &&
        ' You signed in with single sign-on, so you may need a sign-in link next time.'}
    </p>
  ),
  isDestructive: true,
  action: () => change('DELETE /v1/oidc/provider').then(refreshSettings),
});
