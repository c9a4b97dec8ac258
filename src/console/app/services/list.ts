// Services and their hosts.

import { path } from '../api';
import { read } from '../live';
import type { GetServiceResponse, ListHostsResponse } from '../openapi_v2';

export const SERVICES = '/v2/tailnet/-/services';

/** The fields are optional only in requests. */
export type Service = { [Field in keyof GetServiceResponse]-?: NonNullable<GetServiceResponse[Field]> };

export type { Host } from '../openapi_v2';

export const servicePath = (name: string) => SERVICES + path`/${name}`;
export const readServices = () => read<{ vipServices: Service[] }>(SERVICES);
export const readHosts = ({ name }: Service) => read<ListHostsResponse>(`${servicePath(name)}/devices`);
