// The pages of the console, in the order of the navigation.

import {
  Activity,
  Boxes,
  ClipboardCheck,
  FileLock2,
  Globe,
  Hourglass,
  KeyRound,
  Laptop,
  Layers,
  LogIn,
  type LucideIcon,
  MonitorSmartphone,
  Route,
  ScrollText,
  Settings as Gear,
  SquareTerminal,
  Users as People,
  UsersRound,
  Waypoints,
} from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { can, live } from './live';
import { Access } from './pages/access';
import { Audit } from './pages/audit';
import { Cluster } from './pages/cluster';
import { Dns } from './pages/dns';
import { Groups } from './pages/groups';
import { Keys } from './pages/keys';
import { Logins } from './pages/logins';
import { Machines } from './pages/machines';
import { Network } from './pages/network';
import { OwnNodes } from './pages/own';
import { Policy } from './pages/policy';
import { Reviews } from './pages/reviews';
import { Routes } from './pages/routes';
import { Services } from './pages/services';
import { Sessions } from './pages/sessions';
import { Settings } from './pages/settings';
import { Tailnets } from './pages/tailnets';
import { Users } from './pages/users';

/** Stands in place of a scope for the sign-in of a user. */
export const PERSON = 'person';

export interface PageEntry {
  /** First segment of the location. */
  path: string;
  title: string;
  icon: LucideIcon;
  Content: () => ComponentChildren;
  /** Scopes of which a session needs one, to read. */
  scopes: string[];
}

const page = (
  path: string,
  title: string,
  icon: LucideIcon,
  Content: PageEntry['Content'],
  ...scopes: string[]
): PageEntry => ({ path, title, icon, Content, scopes });

/** Pages by the heading of their part of the navigation. */
export const PAGES: Record<string, PageEntry[]> = {
  You: [page('me', 'My nodes', Laptop, OwnNodes, PERSON)],
  Tailnet: [
    page('nodes', 'Nodes', MonitorSmartphone, Machines, 'devices:core'),
    page('users', 'Users', People, Users, 'users'),
    page('groups', 'Groups', UsersRound, Groups, 'users'),
    page('services', 'Services', Boxes, Services, 'services'),
    page('routes', 'Routes', Route, Routes, 'devices:core'),
    page('dns', 'DNS', Globe, Dns, 'dns'),
  ],
  Access: [
    page('policy', 'Policy', FileLock2, Policy, 'policy_file'),
    page('network', 'Network', Waypoints, Network, 'policy_file'),
    page('access', 'Requests', Hourglass, Access, PERSON, 'policy_file'),
    page('reviews', 'Reviews', ClipboardCheck, Reviews, PERSON, 'logs:configuration'),
    page('logins', 'Logins', LogIn, Logins, 'devices:core'),
    page('keys', 'Keys', KeyRound, Keys, 'auth_keys', 'api_access_tokens', 'oauth_keys', 'federated_keys'),
  ],
  Operations: [
    page('cluster', 'Cluster', Activity, Cluster, 'cluster'),
    page('tailnets', 'Tailnets', Layers, Tailnets, 'tailnets'),
    page('audit', 'Audit log', ScrollText, Audit, 'logs:configuration'),
    page('sessions', 'Sessions', SquareTerminal, Sessions, 'logs:configuration'),
    page('settings', 'Settings', Gear, Settings, 'feature_settings', 'webhooks', 'policy_file', 'logs:configuration'),
  ],
};

export const findPage = (path: string) =>
  Object.values(PAGES)
    .flat()
    .find((candidate) => candidate.path === path);

export const isReadable = ({ scopes }: PageEntry) =>
  scopes.some((scope) => (scope === PERSON ? live.session?.isPerson : can(`${scope}:read`)));
