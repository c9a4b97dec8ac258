// Bar that shows why the console does not get current data.

import { can, live } from './live';
import { route } from './route';
import { mainConsole } from './settings';
import { duration } from './text';
import { Message } from './ui';

/** What the status of a failed probe means. Any other one comes from the network or the load balancer. */
const CAUSES: Record<number, string> = {
  429: 'The replica is limiting requests.',
  500: 'The replica reports an error.',
  503: 'The replica has no quorum.',
};

export function Outage() {
  if (!live.outage) return null;
  const [age, other] = [performance.now() - live.confirmedAt, mainConsole()];
  const isCurrent = live.outage.replicas && route().page === 'cluster';
  return (
    <div class="outage" role="alert">
      <strong>{CAUSES[live.outage.status] ?? 'The replica is not responding.'}</strong>{' '}
      {age >= 0 && !isCurrent && <span aria-live="off">The console was last updated {duration(age)} ago. </span>}
      {other ? <a href={other + location.hash}>Continue on another replica.</a> : 'Trying other replicas.'}{' '}
      {can('cluster:read') && route().page !== 'cluster' && <a href="#/cluster">View the cluster status.</a>}{' '}
      <small>
        <Message
          text={`Reason: ${live.outage.message}. For details, run \`hydrascale cluster status\` on a replica.`}
        />
      </small>
    </div>
  );
}
