// Serial numbers of a node, and their confirmation.

import { path } from '../api';
import { DialogButton } from '../form';
import { can, change, read } from '../live';
import type { ListSerialNumbersResponse, SerialNumberStatus } from '../openapi';
import type { Machine } from '../types';
import { Badge, Copyable } from '../ui';
import { serialNumbersOf } from './filter';

const FLAGS: Partial<Record<SerialNumberStatus, string>> = {
  duplicate: 'Belongs to another device',
  unconfirmed: 'Changed',
  placeholder: 'Placeholder',
};

export function SerialNumbers({ machine }: { machine: Machine }) {
  const numbers = serialNumbersOf(machine);
  if (numbers.length === 0)
    return <>{machine.device?.postureIdentity?.disabled ? 'The client does not allow the request' : 'None'}</>;
  const { data } = read<ListSerialNumbersResponse>('/v1/posture/serial-number');
  const status = data?.nodes.find(({ nodeId }) => nodeId === machine.id)?.status ?? 'own';
  const canConfirm = can('devices:posture_attributes') && ['duplicate', 'unconfirmed'].includes(status);
  return (
    <>
      {numbers.map((number) => (
        <div>
          <Copyable text={number} />
        </div>
      ))}
      {FLAGS[status] && <Badge tone="warn">{FLAGS[status]}</Badge>}{' '}
      {canConfirm && <DialogButton dialog={() => confirm(machine)}>Confirm</DialogButton>}
    </>
  );
}

const confirm = (machine: Machine) => ({
  title: `Confirm the serial numbers of ${machine.givenName}`,
  content: (
    <p>
      This node gets the attributes that inventories have for these numbers, and any other device loses them. A device
      can report any number, so ask its user first.
    </p>
  ),
  submit: 'Confirm',
  action: () => change(path`POST /v1/node/${machine.id}/confirm-serial-numbers`),
});
