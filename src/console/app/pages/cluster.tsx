// Replicas, their problems, certificates and backups.

import { send } from '../api';
import { Fragment, h } from '../dom';
import { DialogButton } from '../form';
import { can, change, live, read } from '../live';
import { type Problem, lagOf, problemsOf } from '../problems';
import { count } from '../text';
import type { AuditPage, AuditRecord, ClusterStatus, Member } from '../types';
import { Badge, Facts, Loaded, Message, Notice, Section, Table, Time } from '../ui';

/** Actor of the audit record that follows a scheduled backup. */
const SCHEDULE = 'backup schedule';

interface Certificate {
  hostname: string | null;
  notAfter: string | null;
  renewAt: string | null;
}

export const Cluster = () => (
  <Loaded from={read<ClusterStatus>('/v1/cluster/status', true)} show={(status) => <Page status={status} />} />
);

function Page({ status }: { status: ClusterStatus }) {
  // A replica without a quorum no longer answers, so its last status can show a healthy cluster.
  const quorum = status.quorum && live.outage?.status !== 503;
  const [problems, { upgrade }] = [problemsOf({ ...status, quorum }), status];
  const facts = {
    State: upgrade.phase,
    'Feature level': upgrade.featureLevel,
    'Safe to restart a replica': upgrade.safe ? 'yes' : 'no',
    'Next step': upgrade.next && <Message text={upgrade.next} />,
  };
  return (
    <>
      {problems.map(showProblem)}
      {problems.length === 0 && !live.outage && (
        <Notice tone="good">The cluster is healthy, and tolerates {count(status.toleratedFailures, 'failure')}.</Notice>
      )}
      <Section title="Replicas">
        <div class="replicas">
          {status.members.map((member) => (
            <Replica key={member.id} status={status} member={member} />
          ))}
        </div>
      </Section>
      <Section title="Upgrade">
        <Facts facts={facts} />
      </Section>
      <Certificates />
      <Backups />
    </>
  );
}

const showProblem = ({ isSevere, text, remedy }: Problem) => (
  <Notice tone={isSevere ? 'bad' : 'warn'}>
    <Message text={text} />{' '}
    {remedy && can('cluster') && (
      <DialogButton dialog={() => confirm(remedy.label, text, remedy.request)}>{remedy.label}</DialogButton>
    )}
  </Notice>
);

const confirm = (title: string, text: string, request: string, body?: object) => ({
  title,
  content: <p>{text}</p>,
  action: () => change(request, body),
});

function Replica({ status, member }: { status: ClusterStatus; member: Member }) {
  const [{ id, name, announced, reachable }, isLeader] = [member, member.id === status.leader];
  const measured = (value?: number | null) => <span class="measured">{value ?? 'unknown'}</span>;
  const facts = {
    Address: member.addr,
    Version: announced?.version,
    Lag: measured(lagOf(status, member)),
    'Map streams': measured(announced?.streams),
    'Relay region': measured(announced?.regionId),
    'Relay is home of': measured(announced?.homes),
    'Certificate ends': member.certificate && <Time at={member.certificate.expiry} />,
  };
  const drain = () =>
    confirm(`Drain ${name}`, 'Its clients move to the other replicas.', `POST /v1/cluster/replica/${id}/drain`);
  const lead = () =>
    confirm(`Make ${name} the leader`, 'Changes pause for a moment.', 'POST /v1/cluster/leader', { to: id });
  const canAct = can('cluster') && reachable && !announced?.drained;
  return (
    <article class={reachable ? isLeader && 'leader' : 'down'} aria-label={name}>
      <h3>
        {name} <Badge tone={isLeader ? 'good' : 'plain'}>{isLeader ? 'Leader' : roleOf(member)}</Badge>
        {!reachable && <Badge tone="bad">Unreachable</Badge>}
        {announced?.drained && <Badge tone="warn">Drained</Badge>}
      </h3>
      <Facts facts={facts} />
      <div class="buttons">
        {canAct && (
          <DialogButton about={name} dialog={drain}>
            Drain
          </DialogButton>
        )}
        {canAct && member.voter && !isLeader && (
          <DialogButton about={name} dialog={lead}>
            Make leader
          </DialogButton>
        )}
      </div>
    </article>
  );
}

const roleOf = ({ leaving, voter, nonVoting }: Member) =>
  leaving ? 'Leaving' : voter ? 'Voter' : nonVoting ? 'Non-voting' : 'Learner';

function Certificates() {
  const certificate = read<Certificate>('/v1/certificate');
  const order = () =>
    confirm('Renew the server certificate', 'The cluster orders a new one.', 'POST /v1/certificate/renew');
  const rotate = () =>
    confirm('Renew the replica certificates', 'Connections stay open.', 'POST /v1/cluster/certificates', {});
  const show = ({ hostname, notAfter, renewAt }: Certificate) =>
    hostname ? (
      <Facts
        facts={{
          Name: hostname,
          Expires: notAfter ? <Time at={notAfter} /> : 'not issued yet',
          Renewal: renewAt && <Time at={renewAt} />,
        }}
      />
    ) : (
      <p class="quiet">
        The cluster orders no certificate for clients. The replicas' certificates are renewed automatically.
      </p>
    );
  const actions = can('cluster') && [
    certificate.data?.hostname && <DialogButton dialog={order}>Renew server certificate</DialogButton>,
    <DialogButton dialog={rotate}>Renew replica certificates</DialogButton>,
  ];
  return (
    <Section title="Certificates" actions={actions}>
      <Loaded from={certificate} show={show} />
    </Section>
  );
}

function Backups() {
  const columns = {
    Time: (it: AuditRecord) => <Time at={it.time} />,
    By: (it: AuditRecord) => it.actor,
    Replica: (it: AuditRecord) => it.replica,
    // The replica cannot know whether a download was completed and kept.
    File: (it: AuditRecord) => (it.actor === SCHEDULE ? it.target : 'download requested'),
  };
  const empty = 'The audit log has no backup. For regular ones, set backup.directory on a replica.';
  const show = ({ records }: AuditPage) => <Table rows={records} columns={columns} id={(it) => it.id} empty={empty} />;
  const download = () => ({
    title: 'Download a backup',
    content: <p>The file contains the secrets of the cluster. Protect it like a private key.</p>,
    action: downloadBackup,
  });
  return (
    <Section
      title="Backups"
      actions={can('cluster:secrets') && <DialogButton dialog={download}>Download</DialogButton>}
    >
      {can('logs:configuration:read') ? (
        <Loaded from={read<AuditPage>('/v1/audit?action=cluster.backup&result=requested&limit=5')} show={show} />
      ) : (
        <p class="quiet">The list of backups needs the permission logs:configuration:read.</p>
      )}
    </Section>
  );
}

async function downloadBackup() {
  const response = await send('GET /v1/cluster/backup', { timeoutMs: 600_000 });
  const href = URL.createObjectURL(await response.blob());
  Object.assign(document.createElement('a'), { href, download: 'tailnet.backup' }).click();
  setTimeout(() => URL.revokeObjectURL(href));
}
