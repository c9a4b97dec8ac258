// Invitations of guests, and the end dates of users.

import { path } from '../api';
import { type DialogProps, type Values, openDialog } from '../form';
import { can, change } from '../live';
import type { InviteGuestResponse } from '../openapi';
import { durationIn, pickFrom } from '../pickers';
import { now } from '../clock';
import { words } from '../text';
import type { User } from '../types';
import { Code, Message, Notice, Time } from '../ui';
import { readPolicyNames } from './list';
import { userName } from './name';

/** With a user, the dialog replaces that guest's groups, end date and link. */
export const inviteGuest = (user?: User): DialogProps => ({
  title: user ? `Invite ${userName(user)} again` : 'Invite a guest',
  submit: 'Invite',
  content: <p>A guest gets only the access that rules give to their address or to these groups.</p>,
  readFields() {
    const { data, error } = readPolicyNames();
    const groups = { name: 'groups', label: 'Groups', value: user?.guest?.groups.join(', '), isOptional: true };
    const fields = data && [
      { name: 'email', label: 'Email', value: user?.email, hint: 'The identity provider must have verified it.' },
      ...(can('policy_file') ? [{ ...groups, picker: pickFrom(data.groups) }] : []),
      { name: 'durationMs', label: 'Access ends after', value: '30d', hint: 'For example, 8h or 30d.' },
    ];
    return { data: fields, error };
  },
  async action(values: Values) {
    const body = {
      email: values.email.trim(),
      groups: values.groups === undefined ? undefined : words(values.groups),
      durationMs: durationIn(values, 'durationMs'),
    };
    const response = await change<InviteGuestResponse>('POST /v1/user/invite', body);
    openDialog({
      title: `Invitation for ${userName(response.user)}`,
      isWide: true,
      content: <Invitation {...response} />,
    });
  },
});

const Invitation = ({ user, link, warnings = [] }: InviteGuestResponse) => (
  <>
    {link ? (
      <>
        <p>
          Send this link to the guest. It works once, and expires <Time at={user.guest!.invitedUntil!} />.
        </p>
        <Code text={link} what="the link" />
      </>
    ) : (
      <p>The guest already has an account, and needs no new link.</p>
    )}
    {warnings.map((text) => (
      <Notice tone="warn">
        <Message text={text} />
      </Notice>
    ))}
  </>
);

export const setEndDate = (user: User): DialogProps => ({
  title: `End date for ${userName(user)}`,
  content: user.endsAt && (
    <p>
      The current end date is <Time at={user.endsAt} />.
    </p>
  ),
  fields: [
    {
      name: 'at',
      label: 'Access ends after',
      isOptional: !user.guest && !!user.endsAt,
      hint: `Counted from now, such as 8h or 30d.${!user.guest && user.endsAt ? ' Leave empty to remove the end date.' : ''}`,
    },
  ],
  action(values: Values) {
    const at = values.at.trim() ? new Date(now() + durationIn(values, 'at')).toISOString() : null;
    return change(path`POST /v1/user/${user.id}/end`, { at });
  },
});
