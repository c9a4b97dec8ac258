// Domain of the tailnet.

import { can, live } from '../live';
import { readMachines } from '../machines/list';
import { FIRST, readTailnets } from '../switcher';

/** The API tells the domain only in the list of tailnets, and within the names of machines. */
export function readDomain() {
  const { tailnet, seesTailnets } = live.session!;
  const canList = seesTailnets || (!tailnet && can('tailnets:read'));
  const listed = canList && readTailnets().data?.tailnets.find(({ name }) => name === (tailnet ?? FIRST));
  if (listed && listed.baseDomain) return listed.baseDomain;
  const name = readMachines().data?.find((machine) => machine.device)?.device?.name;
  return name?.split('.').slice(1).join('.');
}
