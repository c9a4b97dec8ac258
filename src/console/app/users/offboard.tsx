// What a user leaves behind, and the dialog that revokes it or hands it over.

import { path } from '../api';
import { type Field, type Values, openDialog } from '../form';
import { Entities, Warnings, canSeeCreators } from '../keys/lineage';
import { offerTakeOver } from '../keys/take_over';
import { type Resource, change, live, read } from '../live';
import type { Leftover, ListLeftoversResponse, OffboardUserResponse } from '../openapi';
import { useRedraw } from '../redraw';
import type { User } from '../types';
import { readUsers } from './list';
import { userName } from './name';

const CHOICES: [string, string][] = [
  ['handOver', 'Hand over'],
  ['revoke', 'Revoke'],
];

/** Kinds that are handed over unless the administrator revokes them, so that servers stay connected. */
const KEPT_KINDS = ['node', 'approval'];

const isAccount = ({ entity }: Leftover) => entity.kind === 'user';
const isOfOtherAccount = ({ through }: Leftover) => !!through?.startsWith('user:');

const readLeftovers = ({ id }: User) => read<ListLeftoversResponse>(path`/v1/user/${id}/offboard`);

/** Returns what the user has created or taken over, and what does not act as the user; nothing if it is not known. */
export function createdBy(user: User) {
  const leftovers = canSeeCreators() ? readLeftovers(user).data?.leftovers : undefined;
  return leftovers
    ?.filter((leftover) => !leftover.personal && !isAccount(leftover) && !isOfOtherAccount(leftover))
    .map((leftover) => leftover.entity);
}

export const offboard = (user: User) => ({
  title: `Off-board ${userName(user)}`,
  content: <Preview user={user} />,
  isWide: true,
  readFields: () => readFields(user),
  async action({ successor, ...choices }: Values) {
    const chosen = (choice: string) => Object.keys(choices).filter((id) => choices[id] === choice);
    const body = { revoke: chosen('revoke'), handOver: chosen('handOver'), successor: successor || undefined };
    const result = await change<OffboardUserResponse>(path`POST /v1/user/${user.id}/offboard`, body);
    const content = (
      <>
        <p>The user is suspended.</p>
        <Warnings texts={result.warnings} />
        <Entities title="Revoked" entities={result.ended} />
        <Entities title="Handed over" entities={result.kept} />
      </>
    );
    const { stopped } = result;
    const next = stopped && { submit: 'Take over credentials', action: () => offerTakeOver({ stopped }) };
    openDialog({ title: `Off-boarded ${userName(user)}`, content, isWide: true, ...next });
  },
});

function Preview({ user }: { user: User }) {
  useRedraw();
  const { leftovers = [], mentions = [] } = readLeftovers(user).data ?? {};
  const personal = leftovers.filter((leftover) => leftover.personal);
  const own = personal.filter((leftover) => !isOfOtherAccount(leftover)).map((leftover) => leftover.entity);
  const ofOthers = personal.filter(isOfOtherAccount).map((leftover) => leftover.entity);
  return (
    <>
      <p>
        This suspends the user, and removes the user's own nodes and keys. Restoring the user does not bring them back.
        {user.id === live.session?.user?.id && ' This is your own account, so you will lose your access.'}
      </p>
      <Warnings
        texts={mentions.map((place) => `The policy refers to this user at ${place}. Remove the name afterwards.`)}
      />
      <Entities title="Always revoked" entities={own} />
      <Entities title="Revoked with the person's other accounts" entities={ofOthers} />
    </>
  );
}

function readFields(user: User): Resource<Field[]> {
  const [{ data, error }, users] = [readLeftovers(user), readUsers()];
  if (!data || !users.data) return { error: error ?? users.error };
  const choices = data.leftovers
    .filter((leftover) => !leftover.personal)
    .map((leftover) => (isAccount(leftover) ? accountField(leftover) : choiceField(leftover, data.leftovers)));
  return { data: choices.length > 0 ? [...choices, successorField(user, users.data.users)] : [], error };
}

const accountField = ({ entity }: Leftover): Field => ({
  name: entity.id,
  label: entity.name,
  options: [
    ['revoke', 'Off-board too'],
    ['handOver', 'Keep'],
  ],
  value: 'revoke',
  hint: `The account ${entity.details} has the same email address.`,
});

function choiceField({ entity, through }: Leftover, all: Leftover[]): Field {
  const client = through && (all.find((leftover) => leftover.entity.id === through)?.entity.name ?? through);
  return {
    name: entity.id,
    label: entity.name,
    options: [['', client ? `Stays if ${client} is kept` : 'Choose…'], ...CHOICES],
    value: !client && KEPT_KINDS.includes(entity.kind) ? 'handOver' : undefined,
    hint: entity.details,
    isOptional: !!client,
  };
}

function successorField(offboarded: User, users: User[]): Field {
  const own = live.session?.user?.id === offboarded.id ? undefined : live.session?.user;
  const others = users.filter((user) => !user.suspendedBy && user.id !== offboarded.id && user.id !== own?.id);
  return {
    name: 'successor',
    label: 'Successor',
    options: [
      ['', own ? `${own.name} (you)` : 'Nobody'],
      ...others.map((user): [string, string] => [user.id, userName(user)]),
    ],
    hint: 'Becomes responsible for what you hand over.',
    isOptional: true,
  };
}
