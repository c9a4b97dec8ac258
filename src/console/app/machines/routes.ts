// Routes and their routers. Pure.

import type { Machine } from '../types';
import { isConnected, isExitRoute } from './filter';

const EXIT_ROUTES = ['0.0.0.0/0', '::/0'];

export const ROLE_TONES = {
  Primary: 'good',
  Available: 'good',
  Standby: 'plain',
  Unavailable: 'plain',
  'Not advertised': 'plain',
  'Needs approval': 'warn',
} as const;

export interface Offer {
  route: string;
  machine: Machine;
  role: keyof typeof ROLE_TONES;
}

export const routeName = (route: string) => (isExitRoute(route) ? 'Exit node' : route);

export const withBothFamilies = (route: string) => (isExitRoute(route) ? EXIT_ROUTES : [route]);

/** Returns the advertised and the approved routes. One exit route stands for both. */
export const routesOf = ({ availableRoutes, approvedRoutes }: Machine) => [
  ...new Set([...availableRoutes, ...approvedRoutes].map((route) => withBothFamilies(route)[0])),
];

export const offersOf = (machine: Machine): Offer[] =>
  routesOf(machine).map((route) => ({ route, machine, role: roleOf(route, machine) }));

function roleOf(route: string, machine: Machine): Offer['role'] {
  const isIn = (routes: string[]) => withBothFamilies(route).some((prefix) => routes.includes(prefix));
  if (!isIn(machine.availableRoutes)) return 'Not advertised';
  if (!isIn(machine.approvedRoutes)) return 'Needs approval';
  if (!isConnected(machine) || machine.device?.blocksIncomingConnections) return 'Unavailable';
  if (isExitRoute(route)) return 'Available';
  return isIn(machine.subnetRoutes) ? 'Primary' : 'Standby';
}

export const primaryOf = (route: string, machines: Machine[]) =>
  machines.find((machine) => machine.subnetRoutes.includes(route) && isConnected(machine));
