// Domain of the tailnet.

import { live } from '../live';

export const readDomain = () => live.session!.baseDomain;
