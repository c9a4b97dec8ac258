// Page of one machine, and the labels of its state.

import { Fragment, h } from '../dom';
import { link } from '../route';
import { hasPassed } from '../text';
import type { Machine } from '../types';
import { Badge, Facts, Notice, Section, Time } from '../ui';
import { MachineActions } from './actions';
import { isExitRoute, ownerOf, suspensionOf, waitingRoutes } from './filter';

export const managedBy = (machine: Machine) => ownerOf(machine)?.name ?? machine.tags.join(', ');

export const LastSeen = ({ machine }: { machine: Machine }) =>
  suspensionOf(machine) ? (
    <span>No access</span>
  ) : machine.online ? (
    <span class="connected">Connected</span>
  ) : (
    <Time at={machine.lastSeen} />
  );

export function Labels({ machine }: { machine: Machine }) {
  const active = machine.availableRoutes.filter((route) => machine.approvedRoutes.includes(route));
  return (
    <>
      {suspensionOf(machine) && <Badge tone="bad">User suspended</Badge>}
      {ownerOf(machine)?.mustLogInBy && <Badge tone="warn">User must log in</Badge>}
      {machine.awaitsApproval && <Badge tone="warn">Needs approval</Badge>}
      {hasPassed(machine.expiry) && <Badge tone="bad">Expired</Badge>}
      {waitingRoutes(machine).length > 0 && <Badge tone="warn">Routes to approve</Badge>}
      {active.some((route) => !isExitRoute(route)) && <Badge>Subnet router</Badge>}
      {active.some(isExitRoute) && <Badge>Exit node</Badge>}
      {machine.device?.isEphemeral && <Badge>Ephemeral</Badge>}
      {suspensionOf(machine) && <small>No access, because {suspensionOf(machine)}.</small>}
    </>
  );
}

export function Details({ machine }: { machine?: Machine }) {
  if (!machine) {
    return (
      <Notice tone="warn">
        This machine does not exist, or was removed. <a href="#/machines">Show all machines.</a>
      </Notice>
    );
  }
  const { device } = machine;
  const facts = {
    'Managed by': managedBy(machine),
    'Last seen': <LastSeen machine={machine} />,
    Addresses: machine.ipAddresses.join(', '),
    'DNS name': device?.name,
    'Host name': machine.name,
    'Operating system': device?.os,
    Version: device?.clientVersion,
    'Key expiry': machine.expiry ? <Time at={machine.expiry} /> : 'never',
    'Approved routes': machine.approvedRoutes.join(', '),
    'Routes to approve': waitingRoutes(machine).join(', '),
    'Home relay': device?.clientConnectivity.derp,
    Endpoints: device?.clientConnectivity.endpoints.join(', '),
    Created: <Time at={machine.createdAt} />,
    Access: <a href={link('network', { of: machine.givenName })}>Who reaches it, and what it reaches</a>,
  };
  return (
    <Section title={machine.givenName} actions={<MachineActions machines={[machine]} />}>
      <p>
        <Labels machine={machine} />
      </p>
      <Facts facts={facts} />
    </Section>
  );
}
