// Webhooks, to which the cluster sends events.

import { Pencil, Play, RefreshCw, Send, Trash2 } from 'lucide-preact';
import { call, path } from '../api';
import { withEdit } from '../edits';
import { DialogButton, type Field, type Values, dialogItem, openDialog, showSecret } from '../form';
import { takeOver } from '../keys/take_over';
import { can, change, read } from '../live';
import { Menu } from '../menu';
import type { ListWebhooksResponse, Webhook } from '../openapi_v2';
import { pickFrom } from '../pickers';
import { Table } from '../table';
import { count, some, titleOf, words } from '../text';
import { Loaded, Section, Status, Time } from '../ui';
import { endpointOf } from './webhook_name';
import { TestResult } from './webhook_test';

const WEBHOOKS = '/v2/tailnet/-/webhooks';
const FORMATS: [string, string][] = [
  ['', 'JSON'],
  ['slack', 'Slack'],
  ['mattermost', 'Mattermost'],
  ['googlechat', 'Google Chat'],
  ['discord', 'Discord'],
];
/** Events by the scopes that a subscription needs. */
const EVENTS = {
  'devices:core:read users:read services:read policy_file:read': 'categoryTailnetManagement',
  'devices:core:read': `categoryDeviceMisconfigurations nodeCreated nodeDeleted nodeNeedsApproval nodeApproved
    nodeNeedsSignature nodeSigned nodeKeyExpiringInOneDay nodeKeyExpired subnetIPForwardingNotEnabled
    exitNodeIPForwardingNotEnabled`,
  'users:read': 'userCreated userDeleted userSuspended userRestored userRoleUpdated',
  'services:read': `serviceCreated serviceUpdated serviceDeleted serviceHostAdvertised serviceHostApproved
    serviceHostRefused`,
  'policy_file:read': 'policyUpdate accessRequested accessApproved accessDenied accessEnded accessReviewOverdue',
};

const eventName = (event: string) => titleOf(event.replace(/^category/, 'all'));

const eventsThat = (areAllowed: boolean) =>
  Object.entries(EVENTS).flatMap(([scopes, events]) => (words(scopes).every(can) === areAllowed ? words(events) : []));

/** Two webhooks can have the same URL. */
const nameOf = ({ endpointId, endpointUrl }: Webhook) => `webhook ${endpointId} (${endpointOf(endpointUrl)})`;

const COLUMNS = {
  Endpoint: (webhook: Webhook) => [
    endpointOf(webhook.endpointUrl),
    <small>
      Webhook {webhook.endpointId}, {new Map(FORMATS).get(webhook.providerType) ?? webhook.providerType}
    </small>,
  ],
  Events: (webhook: Webhook) => some(webhook.subscriptions.map(eventName), 3),
  Queue: ({ queuedEvents, paused }: Webhook) =>
    paused ? (
      <Status tone="bad">Paused</Status>
    ) : queuedEvents ? (
      <Status tone="warn">{count(queuedEvents, 'event')}</Status>
    ) : (
      <Status tone="good">Empty</Status>
    ),
  Created: (webhook: Webhook) => [
    <Time at={webhook.created} />,
    webhook.creatorLoginName && <small>by {webhook.creatorLoginName}</small>,
  ],
};

export function Webhooks() {
  const show = ({ webhooks }: ListWebhooksResponse) => (
    <Table
      rows={webhooks}
      columns={COLUMNS}
      id={(webhook) => webhook.endpointId}
      actions={actions}
      empty="No webhooks."
    />
  );
  return (
    <Section
      title="Webhooks"
      summary="Send events to a chat service or your own application. An event stays in the queue until the endpoint accepts it."
      actions={can('webhooks') && <DialogButton dialog={create}>Create webhook</DialogButton>}
    >
      <Loaded from={read<ListWebhooksResponse>(WEBHOOKS)} show={show} />
    </Section>
  );
}

function actions(webhook: Webhook) {
  if (!can('webhooks') || eventsThat(false).some((event) => webhook.subscriptions.includes(event))) return null;
  const [name, route] = [nameOf(webhook), path`/v2/webhooks/${webhook.endpointId}`];
  const test = () => ({
    title: `Test ${name}`,
    content: <p>This sends a test event, after the events that are already in the queue.</p>,
    async action() {
      await change(`POST ${route}/test`);
      openDialog({ title: `Test of ${name}`, content: <TestResult route={route} /> });
    },
  });
  const edit = () => ({
    title: `Events for ${name}`,
    submit: 'Save',
    isEdit: true,
    fields: [eventsField(webhook.subscriptions)],
    async action(values: Values) {
      const [before, after] = [webhook.subscriptions, words(values.subscriptions)];
      const { subscriptions: current } = await call<Webhook>(`GET ${route}`);
      await change(`PATCH ${route}`, { subscriptions: withEdit(current, before, after) });
    },
  });
  const rotate = () => ({
    title: `Rotate the secret for ${name}`,
    content: <p>Future events will be signed with a new secret. Update your endpoint to use it.</p>,
    action: async () => showSecret('New secret', (await change<Webhook>(`POST ${route}/rotate`)).secret!),
  });
  const remove = () => ({
    title: `Delete ${name}`,
    content: <p>This also deletes the events in its queue.</p>,
    action: () => change(`DELETE ${route}`),
  });
  const resume = () => ({
    title: `Take over ${name}`,
    content: (
      <p>
        Its holder has left or has lost the right to its events. If you take it over, it gets a new secret, and sends
        all queued and future events to <code>{webhook.endpointUrl}</code>.
      </p>
    ),
    submit: 'Take over',
    action: async () => showSecret('New secret', await takeOver(`webhook:${webhook.endpointId}`)),
  });
  const items = [
    !!webhook.paused && dialogItem('Take over', resume, { icon: Play }),
    dialogItem('Send test event', test, { icon: Send }),
    dialogItem('Edit events', edit, { icon: Pencil }),
    dialogItem('Rotate secret', rotate, { icon: RefreshCw }),
    dialogItem('Delete', remove, { icon: Trash2, isDestructive: true }),
  ];
  return <Menu label={`Actions for ${name}`} items={items} />;
}

const eventsField = (events: string[]): Field => ({
  name: 'subscriptions',
  label: 'Events',
  value: events.join(', '),
  hint: 'The two categories together contain all events.',
  picker: pickFrom(eventsThat(true), eventName),
});

const create = () => ({
  title: 'Create a webhook',
  fields: [
    { name: 'endpointUrl', label: 'URL', hint: 'For example, https://example.com/events.' },
    { name: 'providerType', label: 'Format', options: FORMATS, isOptional: true },
    eventsField(eventsThat(true).filter((event) => event.startsWith('category'))),
  ],
  async action({ endpointUrl, providerType, subscriptions }: Values) {
    const body = { endpointUrl, providerType, subscriptions: words(subscriptions) };
    showSecret('Signing secret', (await change<Webhook>(`POST ${WEBHOOKS}`, body)).secret!);
  },
});
