// Health of the cluster, its replicas and relays, and its upkeep.

import { BackUpNow, Backups } from '../cluster/backups';
import { Certificates } from '../cluster/certificates';
import { confirm } from '../cluster/confirm';
import { currentHeadline, readStatus } from '../cluster/health';
import { NoQuorum } from '../cluster/no_quorum';
import { Picture } from '../cluster/picture';
import { type Problem, problemsOf } from '../cluster/problems';
import { Recent } from '../cluster/recent';
import { Relays } from '../cluster/relays';
import { AddReplica, Replicas } from '../cluster/replicas';
import { DialogButton } from '../form';
import { can, live } from '../live';
import { titleOf } from '../text';
import type { ClusterStatus } from '../types';
import { Facts, Icon, Loaded, Message, Page, Section, TONE_ICONS } from '../ui';

export function Cluster() {
  const resource = readStatus();
  if (resource.error && live.outage?.replicas) return <NoQuorum replicas={live.outage.replicas} />;
  const show = (status: ClusterStatus) => (
    <>
      <Headline status={status} />
      <div class="columns">
        <Picture status={status} />
        <Recent members={status.members} />
      </div>
      <Replicas status={status} />
      <div class="columns">
        {can('devices:core:read') && <Relays />}
        {can('logs:configuration:read') && <Backups />}
      </div>
      <div class="columns">
        <Upgrade upgrade={status.upgrade} />
        <Certificates />
      </div>
    </>
  );
  const actions = resource.data?.quorum && [<BackUpNow />, can('cluster:secrets') && <AddReplica />];
  return (
    <Page title="Cluster" actions={actions}>
      <Loaded from={resource} show={show} />
    </Page>
  );
}

function Headline({ status }: { status: ClusterStatus }) {
  const { tone, text } = currentHeadline(status);
  const show = ({ text, remedy }: Problem) => (
    <li key={text}>
      <Message text={text} />{' '}
      {remedy && can('cluster') && (
        <DialogButton dialog={() => confirm(remedy.label, text, remedy.request)}>{remedy.label}</DialogButton>
      )}
    </li>
  );
  const problems = problemsOf(status);
  return (
    <div class={`headline ${tone}`}>
      <h2 aria-live="polite">
        <Icon of={TONE_ICONS[tone]} />
        {text}
      </h2>
      {problems.length > 0 && <ul>{problems.map(show)}</ul>}
    </div>
  );
}

function Upgrade({ upgrade }: { upgrade: ClusterStatus['upgrade'] }) {
  const facts = {
    State: titleOf(upgrade.phase),
    'Feature level': upgrade.featureLevel,
    'Safe to restart a replica': upgrade.safe ? 'Yes' : 'No',
    'Next step': upgrade.next && <Message text={upgrade.next} />,
  };
  return (
    <Section title="Upgrade">
      <Facts facts={facts} />
    </Section>
  );
}
