// OAuth clients and federated identities.

import { Pencil, RefreshCw, Trash2 } from 'lucide-preact';
import { ApiError, call, path } from '../api';
import { only } from '../edits';
import { DialogButton, type Field, type Values, dialogItem, openDialog } from '../form';
import { revokeAsStolen, revokeCredential } from './lineage';
import { CREDENTIALS, type Credential, readCredentials } from './list';
import { shortCaller } from './origin';
import { chips } from './tables';
import { can, change } from '../live';
import { Menu } from '../menu';
import type { RotateClientSecretResponse } from '../openapi';
import { scopesField, tagsField } from '../pickers';
import { server } from '../settings';
import { Table } from '../table';
import { shellWord, words } from '../text';
import { Code, Copyable, Facts, Loaded, Section, Time } from '../ui';
import { readTags } from '../users/list';
import { formatClaims, parseClaims } from './claims';

const KINDS = {
  client: {
    title: 'OAuth clients',
    noun: 'OAuth client',
    scope: 'oauth_keys',
    summary: 'Credentials that do not expire, for tools such as Terraform and the Kubernetes operator.',
  },
  federated: {
    title: 'Federated identities',
    noun: 'federated identity',
    scope: 'federated_keys',
    summary: 'A CI job or a pod logs in with an ID token from its platform instead of a stored secret.',
  },
};
const ISSUERS = ['https://token.actions.githubusercontent.com', 'https://gitlab.com', 'https://accounts.google.com'];

type Kind = keyof typeof KINDS;

const nameOf = (credential: Credential) => credential.description || credential.id;

const trust = (credential: Credential) => (
  <>
    <code>{credential.subject}</code>
    <small>{[credential.issuer, ...formatClaims(credential.customClaimRules)].join(', ')}</small>
  </>
);

export function Clients({ kind }: { kind: Kind }) {
  const [{ title, noun, scope, summary }, tags] = [KINDS[kind], readTags().data ?? []];
  const columns = {
    Client: (credential: Credential) => [
      credential.description && <div>{credential.description}</div>,
      <Copyable text={credential.id} />,
    ],
    ...(kind === 'federated' && { Accepts: trust }),
    Scopes: (credential: Credential) => chips(credential.scopes),
    Tags: (credential: Credential) => chips(credential.tags),
    'Last used': (credential: Credential) =>
      credential.lastUsed ? <Time at={credential.lastUsed} /> : <span class="quiet">Not recorded</span>,
    Created: (credential: Credential) => [
      <Time at={credential.created} />,
      credential.creator && <small>by {shortCaller(credential.creator)}</small>,
    ],
  };
  function actions(credential: Credential) {
    // The server refuses to change a client that has more rights than the session.
    const canChange = can(scope) && (can('all') || (credential.scopes ?? []).every(can));
    const items = [
      kind === 'federated' && { label: 'Show how to log in', onSelect: () => showUse(nameOf(credential), credential) },
      canChange && dialogItem('Edit', () => edit(kind, tags, credential), { icon: Pencil }),
      canChange && kind === 'client' && dialogItem('Rotate secret', () => rotate(credential), { icon: RefreshCw }),
      canChange && dialogItem('Delete', () => remove(credential), { icon: Trash2, isDestructive: true }),
      canChange && revokeAsStolen(`client:${credential.id}`, nameOf(credential)),
    ];
    return <Menu label={`Actions for ${nameOf(credential)}`} items={items} />;
  }
  const show = ({ keys }: { keys: Credential[] }) => (
    <Table
      rows={keys.filter((key) => key.keyType === kind)}
      columns={columns}
      id={(credential) => credential.id}
      actions={actions}
      empty={`No ${noun} yet.`}
    />
  );
  const create = can(scope) && <DialogButton dialog={() => edit(kind, tags)}>{`Create ${noun}`}</DialogButton>;
  return (
    <Section title={title} summary={summary} actions={create}>
      <Loaded from={readCredentials()} show={show} />
    </Section>
  );
}

const trustFields = (old?: Credential): Field[] => [
  { name: 'issuer', label: 'Issuer', value: old?.issuer, suggestions: ISSUERS, hint: 'URL of the platform.' },
  {
    name: 'subject',
    label: 'Subject',
    value: old?.subject,
    hint: 'For example, repo:acme/app:*, where * matches any text. Anyone can get a token from a public platform, so start with your organization and the separator after it.',
  },
  { name: 'audience', label: 'Audience', value: old?.audience, isOptional: true, hint: 'Defaults to a unique value.' },
  {
    name: 'customClaimRules',
    label: 'Other claims',
    type: 'textarea',
    value: formatClaims(old?.customClaimRules).join('\n'),
    isOptional: true,
    hint: 'One NAME=PATTERN per line, such as repository_owner_id=1234567.',
  },
];

function trustOf({ issuer, subject, audience, ...values }: Values) {
  const customClaimRules = parseClaims(values.customClaimRules);
  if (typeof customClaimRules === 'string') throw new ApiError(customClaimRules, 400, 'body.customClaimRules');
  return { issuer, subject, audience: audience || undefined, customClaimRules };
}

/** Returns the dialog that changes a client, or that creates one. */
function edit(kind: Kind, tags: string[], old?: Credential) {
  const fields = [
    { name: 'description', label: 'Description', value: old?.description, isOptional: true },
    ...(kind === 'federated' ? trustFields(old) : []),
    scopesField(old?.scopes ?? (kind === 'federated' && can('auth_keys') ? ['auth_keys'] : [])),
    tagsField(tags, 'Tags that the client can assign. Required to write nodes or pre-auth keys.', old?.tags),
  ];
  async function action(values: Values, edited: Set<string>) {
    const typed = {
      description: values.description,
      scopes: words(values.scopes),
      tags: words(values.tags),
      ...(kind === 'federated' && trustOf(values)),
    };
    if (!old)
      return showUse(`New ${KINDS[kind].noun}`, await change(`POST ${CREDENTIALS}`, { keyType: kind, ...typed }));
    // A field that was not edited keeps its current value, which another administrator may have set.
    const current = only(await call<Credential>(`GET ${CREDENTIALS}/${old.id}`), new Set(Object.keys(typed)));
    await change(`PUT ${CREDENTIALS}/${old.id}`, { keyType: kind, ...current, ...only(typed, edited) });
  }
  return {
    title: old ? `Edit ${nameOf(old)}` : `Create ${KINDS[kind].noun}`,
    fields,
    action,
    ...(old && { submit: 'Save', isEdit: true }),
  };
}

function showUse(title: string, { id, key, audience, tags, scopes }: Credential) {
  // Without `baseURL`, the client would send the secret to Tailscale's service.
  const authKey = `${key?.replace(/^hskey-/, 'tskey-')}?baseURL=${server.url}`;
  const use =
    tags?.length && scopes?.some((scope) => ['auth_keys', 'all'].includes(scope))
      ? `tailscale up --login-server ${server.url} --advertise-tags ${shellWord(`${tags}`)} --auth-key ${shellWord(authKey)}`
      : `curl -d client_id=${id} -d client_secret=${key} ${server.url}/api/v2/oauth/token`;
  const join = `tailscale up --login-server ${server.url} --advertise-tags ${shellWord(`${tags}`)} --client-id ${id} --id-token "$ID_TOKEN"`;
  const exchange = `curl -d client_id=${id} -d "jwt=$ID_TOKEN" ${server.url}/api/v2/oauth/token-exchange`;
  const content = (
    <>
      <Facts facts={{ 'Client ID': <Copyable text={id} />, Audience: audience && <Copyable text={audience} /> }} />
      <p>
        {key
          ? 'Copy the secret now. It will not be shown again.'
          : 'The workload requests an ID token for this audience, and runs:'}
      </p>
      {key ? <Code text={key} what="the secret" /> : <Code text={tags ? join : exchange} />}
      {key && [<p>To use it, run:</p>, <Code text={use} />]}
    </>
  );
  openDialog({ title, content });
}

const rotate = (client: Credential) => ({
  title: `Rotate the secret for ${nameOf(client)}`,
  content: <p>The old secret and its access tokens stop working immediately.</p>,
  isDestructive: true,
  async action() {
    const { key } = await change<RotateClientSecretResponse>(path`POST /v1/oauth-client/${client.id}/rotate`);
    showUse(`New secret for ${nameOf(client)}`, { ...client, key });
  },
});

const remove = (client: Credential) => ({
  title: `Delete ${nameOf(client)}`,
  content: <p>Its access tokens stop working immediately. Nodes and keys that it created are kept.</p>,
  action: () => revokeCredential(`DELETE ${CREDENTIALS}/${client.id}`),
});
