// Table of the replicas, and the way to add one.

import { Plus } from 'lucide-preact';
import { DialogButton, dialogItem, openDialog } from '../form';
import { can, change, live } from '../live';
import { Menu } from '../menu';
import type { CreateJoinTokenResponse } from '../openapi';
import { Table } from '../table';
import { count, size } from '../text';
import type { ClusterStatus, Member } from '../types';
import { Badge, Code, Section, Status, Time } from '../ui';
import { confirm } from './confirm';
import { lagOf } from './problems';
import { Relayed } from './recent';

export function Replicas({ status }: { status: ClusterStatus }) {
  const known = (member: Member, value: number | null | undefined, show: (value: number) => string) =>
    member.reachable && (value == null ? 'unknown' : show(value));
  const columns = {
    Replica: (member: Member) => [
      <strong>{member.name}</strong>,
      <small>{member.zone ? `${member.addr}, ${member.zone}` : member.addr}</small>,
    ],
    State: (member: Member) => <State status={status} member={member} />,
    Version: (member: Member) => member.announced?.version,
    Clients: (member: Member) => known(member, member.announced?.streams, (number) => `${number} connected`),
    Relay: (member: Member) => [
      <Relayed member={member} />,
      <small>{known(member, member.announced?.homes, (number) => `home relay for ${count(number, 'node')}`)}</small>,
    ],
    Behind: (member: Member) => known(member, lagOf(status, member), (lag) => count(lag, 'change')),
    'Free disk': (member: Member) => known(member, member.diskFreeBytes, size),
    'Certificate expiry': (member: Member) => member.certificate && <Time at={member.certificate.expiry} />,
  };
  const leaderReason = status.leaderReason && `Leader: ${status.leaderReason}.`;
  const actions =
    can('cluster') && status.quorum ? (member: Member) => <Actions status={status} member={member} /> : undefined;
  return (
    <Section title="Replicas" summary={live.outage ? 'Last known state. It may have changed since.' : leaderReason}>
      <Table rows={status.members} columns={columns} id={(member) => member.id} actions={actions} empty="" />
    </Section>
  );
}

function State({ status, member }: { status: ClusterStatus; member: Member }) {
  const { id, reachable, leaving, voter, spare, nonVoting, announced } = member;
  if (!reachable) return <Status tone="bad">Down</Status>;
  const role = leaving ? 'Leaving' : voter ? 'Voter' : spare ? 'Spare' : nonVoting ? 'Non-voting' : 'Learner';
  const isLeader = id === status.leader && status.quorum;
  return (
    <>
      {isLeader ? <Status tone="good">Leader</Status> : <Status tone="plain">{role}</Status>}{' '}
      {member.fault && <Badge tone="warn">Not ready</Badge>}
      {announced?.drained && <Badge tone="warn">Drained</Badge>}
    </>
  );
}

function Actions({ status, member }: { status: ClusterStatus; member: Member }) {
  const { id, name, reachable, voter, announced } = member;
  const serves = (other: Member) => other.reachable && !other.announced?.drained;
  const item = (label: string, title: string, text: string, path: string, body?: object) =>
    dialogItem(label, () => confirm(title, text, `POST /v1/cluster/${path}`, body));
  const items = [
    serves(member) &&
      voter &&
      id !== status.leader &&
      item('Make leader', `Make ${name} the leader`, 'Changes pause for a moment.', 'leader', { to: id }),
    serves(member) &&
      status.members.some((other) => other.id !== id && serves(other)) &&
      item('Drain', `Drain ${name}`, 'Its clients move to the other replicas.', `replica/${id}/drain`),
    reachable &&
      announced?.drained &&
      item('Undrain', `Undrain ${name}`, 'It accepts clients again.', `replica/${id}/undrain`),
  ];
  return <Menu label={`Actions for ${name}`} items={items} />;
}

export function AddReplica() {
  const dialog = () => ({
    title: 'Add a replica',
    content: (
      <p>
        A join token adds one replica and is valid for an hour. The replica receives all of the cluster's data and
        secrets. Use an odd number of voters.
      </p>
    ),
    submit: 'Create join token',
    action: async () => showSteps((await change<CreateJoinTokenResponse>('POST /v1/cluster/join-token', {})).joinToken),
  });
  return (
    <DialogButton icon={Plus} dialog={dialog}>
      Add replica
    </DialogButton>
  );
}

function showSteps(token: string) {
  const content = (
    <>
      <p>
        Install Hydrascale on the new host. Copy the configuration from another replica, and change the name and
        address. Then run these commands on the new host as root. The token will not be shown again.
      </p>
      <Code text={`runuser -u hydrascale -- hydrascale cluster join ${token}`} />
      <Code text="systemctl enable --now hydrascale" />
      <p>The replica becomes a voter once it has caught up. Add it to your load balancer.</p>
    </>
  );
  openDialog({ title: 'Start the new replica', content });
}
