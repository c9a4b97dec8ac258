// Services and their hosts.

import { path } from '../api';
import { read } from '../live';

export const SERVICES = '/v2/tailnet/-/services';

export interface Service {
  name: string;
  addrs: string[];
  comment: string;
  ports: string[];
  tags: string[];
}

export interface Host {
  nodeId: string;
  name: string;
  approvalLevel: 'approved:manual' | 'approved:auto' | 'not-approved';
  configured: 'ready' | 'draining' | 'missing-ports' | 'not-advertised';
  /** Reason why the host gets no connections; empty for a healthy host. */
  problem: string;
  refused?: boolean;
}

export const servicePath = (name: string) => SERVICES + path`/${name}`;
export const readServices = () => read<{ vipServices: Service[] }>(SERVICES);
export const readHosts = ({ name }: Service) => read<{ hosts: Host[] }>(`${servicePath(name)}/devices`);
