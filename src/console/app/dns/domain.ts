// Domain of the tailnet.

import { readMachines } from '../machines/list';

/** The API tells the domain only within the names of machines. */
export function readDomain() {
  const name = readMachines().data?.find((machine) => machine.device)?.device?.name;
  return name?.split('.').slice(1).join('.');
}
