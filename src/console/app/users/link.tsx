// Links of users to their accounts at an identity provider.

import { ApiError, call } from '../api';
import { dryRun } from '../dry_run';
import { Effects } from '../effects';
import { type DialogProps, type Values, openDialog } from '../form';
import { type Resource, can, change, read } from '../live';
import type { GetOidcResponse, LinkUsersRequest, LinkUsersResponse, ProviderStatus } from '../openapi';
import { server } from '../settings';
import type { User } from '../types';
import { Message } from '../ui';
import { linkChoices } from './link_choices';
import { readUsers } from './list';
import { userName } from './name';

const LINK = 'POST /v1/user/link';

export const canLink = () => can('all') && server.hasSso;

/** Returns no providers if the session cannot link accounts. */
export function readProviders(): Resource<ProviderStatus[]> {
  if (!canLink()) return { data: [] };
  const { data, error } = read<GetOidcResponse>('/v1/oidc');
  return { data: data?.providers, error };
}

/** The server answers a link that it cannot make with a success, and the reason. */
function effectOf({ links: [{ skipped, effect }] }: LinkUsersResponse) {
  if (skipped) throw new ApiError(effect, 409, 'body.account');
  // The server puts the name of a user in parentheses, also if the user has none.
  return effect.replaceAll(' ()', '');
}

export const sendLink = async (body: LinkUsersRequest) => effectOf(await change(LINK, body));

/** Opens the server's preview of a link, with the button that makes it. */
export async function reviewLink(user: User, body: LinkUsersRequest) {
  const effect = effectOf(await call(LINK, { body: { ...body, preview: true }, isRead: true }));
  const shown = await dryRun<LinkUsersResponse>(LINK, { body });
  const content = (
    <>
      <p>
        <strong>{userName(user)}</strong> <Message text={effect} />.
      </p>
      <Effects of={shown} />
    </>
  );
  const action = async () => effectOf(await change(LINK, body, { shown }));
  openDialog({ title: `Link ${userName(user)}`, content, isWide: true, submit: 'Link', action });
}

export function linkAccount(user: User): DialogProps {
  let choices = linkChoices(user, [], []);
  function readFields() {
    const [users, providers] = [readUsers(), readProviders()];
    if (!users.data || !providers.data) return { error: users.error ?? providers.error };
    choices = linkChoices(user, users.data.users, providers.data);
    if (choices.size === 0)
      return { error: new ApiError('No other account has signed in yet. Ask the person to sign in first.') };
    const options = [...choices].map(([key, { label }]): [string, string] => [key, label]);
    return { data: [{ name: 'account', label: 'Account', options: [['', 'Choose'] as [string, string], ...options] }] };
  }
  async function action({ account }: Values) {
    const choice = choices.get(account);
    if (!choice) throw new ApiError('This account no longer exists. Choose another.', 404, 'body.account');
    await reviewLink(user, choice.request);
  }
  return {
    title: `Link ${userName(user)} to an account`,
    content: (
      <p>
        Whoever signs in with the account becomes this user, with this user's nodes and access.
        {user.provider && " To give this user's account to an existing user instead, start from that user's menu."}
      </p>
    ),
    submit: 'Preview',
    readFields,
    action,
  };
}

export const cancelLink = (user: User): DialogProps => ({
  title: `Cancel the pending link of ${userName(user)}`,
  content: <p>The person who signs in with {user.email} will become a separate user.</p>,
  submit: 'Remove the link',
  action: () => sendLink({ user: user.id, cancel: true }),
});
