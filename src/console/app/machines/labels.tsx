// Owner, system and state of a machine, as the list and the machine's page show them.

import {
  CircleArrowUp,
  Grid2x2,
  Laptop,
  type LucideIcon,
  Monitor,
  Smartphone,
  SquareTerminal,
  Tv,
} from 'lucide-preact';
import { now } from '../clock';
import { can } from '../live';
import { link } from '../route';
import { duration, hasPassed } from '../text';
import type { Machine } from '../types';
import { Badge, Chip, Icon, Status, Time } from '../ui';
import { userName } from '../users/name';
import { expiresSoon, isBlocked, isExitRoute, ownerOf, suspensionOf, waitingRoutes, seenAt } from './filter';
import { systemOf, versionOf } from './versions';

const SYSTEM_ICONS = new Map<string, LucideIcon>([
  ['Linux', SquareTerminal],
  ['macOS', Laptop],
  ['Windows', Grid2x2],
  ['iOS', Smartphone],
  ['Android', Smartphone],
  ['tvOS', Tv],
]);

export const MachineLink = ({ machine }: { machine: Machine }) => (
  <a href={`#/nodes/${machine.id}`}>{machine.givenName}</a>
);

export const SystemIcon = ({ machine }: { machine: Machine }) => (
  <Icon of={SYSTEM_ICONS.get(systemOf(machine)) ?? Monitor} />
);

export const System = ({ machine }: { machine: Machine }) => (
  <>
    {systemOf(machine)} <span class="quiet">{versionOf(machine)}</span>{' '}
    {machine.recommendedVersion && (
      <span
        class="warning"
        role="img"
        aria-label="Outdated"
        title={`Outdated: update to ${machine.recommendedVersion} or later`}
      >
        <Icon of={CircleArrowUp} />
      </span>
    )}
  </>
);

export function Owner({ machine }: { machine: Machine }) {
  const user = ownerOf(machine);
  if (!user)
    return (
      <>
        {machine.tags.map((tag) => (
          <Chip text={tag} href={link('nodes', { q: tag })} />
        ))}
      </>
    );
  return can('users:read') ? <a href={`#/users/${user.id}`}>{userName(user)}</a> : <>{userName(user)}</>;
}

export function LastSeen({ machine }: { machine: Machine }) {
  if (isBlocked(machine)) return <Status tone="bad">No access</Status>;
  if (machine.online) return <Status tone="good">Connected</Status>;
  return (
    <Status tone="plain">
      <Time at={new Date(seenAt(machine)).toISOString()} />
    </Status>
  );
}

export function Labels({ machine }: { machine: Machine }) {
  const active = machine.availableRoutes.filter((route) => machine.approvedRoutes.includes(route));
  const { device, expiry } = machine;
  return (
    <>
      {suspensionOf(machine) && <Badge tone="bad">User suspended</Badge>}
      {hasPassed(expiry) && <Badge tone="bad">Expired</Badge>}
      {device?.tailnetLockError && <Badge tone="bad">Locked out</Badge>}
      {machine.awaitsApproval && <Badge tone="warn">Needs approval</Badge>}
      {ownerOf(machine)?.mustLogInBy && <Badge tone="warn">User must log in</Badge>}
      {expiresSoon(machine) && <Badge tone="warn">Expires in {duration(Date.parse(expiry!) - now())}</Badge>}
      {ownerOf(machine)?.guest && <Badge>Guest</Badge>}
      {machine.multipleConnections && <Badge tone="warn">Duplicate</Badge>}
      {waitingRoutes(machine).length > 0 && <Badge tone="warn">Routes to approve</Badge>}
      {active.some((route) => !isExitRoute(route)) && <Badge>Subnet router</Badge>}
      {active.some(isExitRoute) && <Badge>Exit node</Badge>}
      {device?.sshEnabled && <Badge>SSH</Badge>}
      {device?.isEphemeral && <Badge>Ephemeral</Badge>}
    </>
  );
}
