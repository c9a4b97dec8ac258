// Invitations: a message with the steps by which a person connects a device. The administrator sends it.

import { type Values, openDialog } from '../form';
import { PREAPPROVED } from '../keys/create';
import { change } from '../live';
import type { CreatePreAuthKeyResponse } from '../openapi';
import { server } from '../settings';
import type { User } from '../types';
import { Code } from '../ui';
import { userName } from './name';

const VALID_DAYS = 7;

/** A user of an identity provider gets no key, because a key would skip the checks of the provider. */
export const invite = (user: User) => (user.providerId && server.hasSso ? inviteWithSso(user) : inviteWithKey(user));

export const inviteWithSso = (user?: User) =>
  message('', 'Sign in with your work account on the page that opens.', user);

const inviteWithKey = (user: User) => ({
  title: `Invite ${userName(user)}`,
  submit: 'Create invitation',
  content: (
    <p>
      This creates a message for you to send. Anyone who has the message can use its key to connect one node as this
      user within {VALID_DAYS} days. You can revoke the key on the Keys page.
    </p>
  ),
  fields: [PREAPPROVED],
  async action({ preapproved }: Values) {
    const body = {
      user: user.id,
      description: 'Invitation',
      preapproved: !!preapproved,
      lifetimeMs: VALID_DAYS * 86_400_000,
    };
    const { preAuthKey } = await change<CreatePreAuthKeyResponse>('POST /v1/preauthkey', body);
    openDialog(message(` --auth-key=${preAuthKey.key}`, `The key works once, within ${VALID_DAYS} days.`, user));
  },
});

function message(flags: string, note: string, user?: User) {
  const text = `You are invited to our private network.

1. Install Tailscale: https://tailscale.com/download
2. Run this in a terminal (use sudo on Linux):
   tailscale up --login-server=${server.url}${flags}

${note}
If Tailscale says that it is waiting for approval, tell the sender of this message.

Help for macOS and iOS: ${server.url}/apple
Help for Windows: ${server.url}/windows`;
  const mail = `mailto:${encodeURIComponent(user?.email ?? '')}?subject=Invitation&body=${encodeURIComponent(text)}`;
  const content = (
    <>
      <Code text={text} what="the invitation" />
      <p>
        <a href={mail}>Open in your email app</a>
      </p>
    </>
  );
  return { title: user ? `Invitation for ${userName(user)}` : 'Invitation', isWide: true, content };
}
