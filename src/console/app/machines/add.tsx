// Dialog that leads through adding a device, and shows the device when it has joined.

import './add.css';
import { LoaderCircle } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { ApiError } from '../api';
import { type Field, Form, type Values, openDialog } from '../form';
import { type Resource, can, change, hurry, live } from '../live';
import { MissingScope } from '../missing_scope';
import type { CreatePreAuthKeyResponse, CreateUserResponse, PreAuthKey as Key } from '../openapi';
import { waitingCount } from '../pages/logins';
import { useRedraw } from '../redraw';
import { server } from '../settings';
import type { Machine } from '../types';
import { Button, Code, CopyButton, Icon, Loaded, Notice } from '../ui';
import { ownUsers, readTags } from '../users/list';
import { readUserOptions } from './choices';
import { canGiveTag } from './owners';
import { isConnected } from './filter';
import { type Guide, guidesFor } from './guides';
import { Labels, MachineLink } from './labels';
import { findMachines, readFound, searchPath } from './list';
import { QrCode } from './qr';

const KEY_LIFETIME_MS = 86_400_000;
/** Number of new machines that the dialog names. */
const ARRIVALS_MAX = 3;
/** Number of owners above which a search replaces the list. */
const OPTIONS_MAX = 12;

export const openAddDevice = () => openDialog({ title: 'Add node', isWide: true, content: <AddDevice /> });

function AddDevice() {
  useRedraw();
  const [key, setKey] = useState<Key | undefined>(undefined);
  const keyStep = (guide: Guide) =>
    key ? <CreatedKey authKey={key} onReset={() => setKey(undefined)} /> : <KeyStep guide={guide} onKey={setKey} />;
  return (
    <Guides guides={guidesFor(server.url, key?.key)} keyStep={keyStep}>
      <Arrivals />
    </Guides>
  );
}

/** Steps for a user's own computer or phone, which logs in by single sign-on. */
export function OwnGuides() {
  const { Linux, macOS, Windows, iOS, Android } = guidesFor(server.url);
  return (
    <Guides guides={{ Linux, macOS, Windows, iOS, Android }}>
      <p>Open the link that the client shows, and sign in. The node then appears on this page.</p>
    </Guides>
  );
}

interface GuidesProps {
  guides: Record<string, Guide>;
  keyStep?: (guide: Guide) => ComponentChildren;
  children: ComponentChildren;
}

function Guides({ guides, keyStep, children }: GuidesProps) {
  const [system, setSystem] = useState('Linux');
  const guide = guides[system];
  return (
    <div class="add-device">
      <div class="tabs">
        {Object.keys(guides).map((name) => (
          <button type="button" aria-pressed={name === system} onClick={() => setSystem(name)}>
            {name}
          </button>
        ))}
      </div>
      <div class="guide">
        <ol>
          {guide.key !== 'none' && keyStep && <li>{keyStep(guide)}</li>}
          {guide.steps.map(({ text, link, code }) => (
            <li key={text}>
              {text}{' '}
              {link && (
                <a href={link[1]} target={link[1].startsWith('#') ? undefined : '_blank'} rel="noreferrer">
                  {link[0]}
                </a>
              )}
              {code && <Code text={code} />}
            </li>
          ))}
        </ol>
        {guide.share && <Share url={guide.share[0]} caption={guide.share[1]} />}
      </div>
      {children}
    </div>
  );
}

const Share = ({ url, caption }: { url: string; caption: string }) => (
  <figure>
    <QrCode text={url} />
    <figcaption>
      <a href={url} target="_blank" rel="noreferrer">
        {caption}
      </a>
      <CopyButton text={url} what="the link" />
    </figcaption>
  </figure>
);

const CreatedKey = ({ authKey, onReset }: { authKey: Key; onReset: () => void }) => (
  <>
    The steps below contain a key for <strong>{authKey.aclTags[0] ?? authKey.user?.name}</strong>. It adds{' '}
    {authKey.reusable ? 'any number of nodes' : 'one node'} within a day, and will not be shown again.{' '}
    <Button onClick={onReset}>Create another key</Button>
  </>
);

function KeyStep({ guide, onKey }: { guide: Guide; onKey: (key: Key) => void }) {
  const login = server.hasSso ? 'its user signs in with single sign-on' : 'you confirm its login on the Logins page';
  const otherwise = guide.key === 'optional' && <span class="quiet">Without a key, {login}.</span>;
  const owners = can('auth_keys') && readOwnerField();
  if (!owners)
    return (
      <>
        Ask an administrator for a pre-auth key. {otherwise}
        <MissingScope what="Creating a key" scopes={['auth_keys', 'users:read']} />
      </>
    );
  const reusable: Field = { name: 'reusable', label: 'For several nodes', type: 'checkbox' };
  const users = (can('users:read') && readUserOptions().data) || ownUsers();
  function idOf(name: string) {
    const found = users.filter((user) => user[1] === name);
    return name.startsWith('tag:') ? name : found.length === 1 ? found[0][0] : '';
  }
  const show = (owner: Field) => {
    const action = (values: Values) =>
      createKey(owner.suggestions ? { ...values, user: idOf(values.user.trim()) } : values);
    return <Form fields={[owner, reusable]} submit="Create key" action={(values) => action(values).then(onKey)} />;
  };
  return (
    <div class="inline">
      Create a pre-auth key. {otherwise}
      <Loaded from={owners} show={show} />
    </div>
  );
}

/** Returns the field for the owner of a new device; nothing if the session can name no owner. */
function readOwnerField(): Resource<Field> | undefined {
  const users = can('users:read') ? readUserOptions() : { data: ownUsers() };
  const tags = readTags();
  if (!users.data || !tags.data) return { error: users.error ?? tags.error };
  if (users.data.length === 0 && can('users')) return { data: { name: 'name', label: 'Name of the first user' } };
  const options = [
    ...users.data,
    ...tags.data.filter((tag) => canGiveTag(live.session!, tag)).map((tag): [string, string] => [tag, tag]),
  ];
  if (options.length === 0) return undefined;
  if (options.length > OPTIONS_MAX)
    return {
      data: { name: 'user', label: 'Owner', hint: 'Type to search.', suggestions: options.map(([, name]) => name) },
    };
  if (options.length > 1) options.unshift(['', 'Choose a user or a tag']);
  return { data: { name: 'user', label: 'Owner', options } };
}

async function createKey({ name, user, reusable }: Values) {
  const owner = name ? (await change<CreateUserResponse>('POST /v1/user', { name: name.trim() })).user.id : user;
  if (!owner) throw new ApiError('choose the owner of the node', 400, 'body.user');
  const body = { ...(owner.startsWith('tag:') ? { aclTags: [owner] } : { user: owner }), reusable: !!reusable };
  return (await change<CreatePreAuthKeyResponse>('POST /v1/preauthkey', { ...body, lifetimeMs: KEY_LIFETIME_MS }))
    .preAuthKey;
}

/** Shows the machines that have joined since the dialog was opened. */
function Arrivals() {
  const newest = { sort: 'id', descending: true, limit: ARRIVALS_MAX };
  hurry(searchPath(newest));
  // An earlier dialog may have left an outdated list, so the start is requested.
  const [lastId, setLastId] = useState<bigint | undefined>(undefined);
  useEffect(() => {
    if (!can('devices:core:read')) return;
    findMachines({ ...newest, limit: 1 }).then(
      ([last]) => setLastId(BigInt(last?.id ?? 0)),
      () => {},
    );
  }, []);
  const added = readFound(newest).data?.filter(({ id }) => lastId !== undefined && BigInt(id) > lastId) ?? [];
  const arrival = (machine: Machine) => (
    <Notice key={machine.id} tone={isConnected(machine) ? 'good' : 'plain'}>
      <MachineLink machine={machine} /> {isConnected(machine) ? 'is connected' : 'has registered'} with the address{' '}
      {machine.ipAddresses[0]}. <Labels machine={machine} />
    </Notice>
  );
  return (
    <>
      {added.toReversed().map(arrival)}
      {added.length === 0 && (
        <div class="notice plain waiting" role="status">
          <Icon of={LoaderCircle} />
          <div>
            Waiting for the node…{' '}
            {waitingCount() > 0 && <a href="#/logins">A login is waiting for your confirmation.</a>}
          </div>
        </div>
      )}
    </>
  );
}
