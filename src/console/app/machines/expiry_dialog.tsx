// Dialog for the key expiry of machines.

import type { DialogProps, Field, Values } from '../form';
import type { Machine } from '../types';
import { forEach, named } from './bulk';
import { currentChoice, dayOf, endOfDay, expiryChoices, expiryRequest } from './expiry';

export function editExpiry(machines: Machine[]): DialogProps {
  const only = machines.length === 1 ? machines[0] : undefined;
  const fields: Field[] = [
    {
      name: 'expiry',
      label: 'Expiry',
      hint: 'When its key expires, a node has no access until it logs in again.',
      options: [...(only ? [] : [['', 'Choose']]), ...expiryChoices(machines)] as [string, string][],
      value: only ? currentChoice(only) : '',
    },
    {
      name: 'day',
      label: 'Date',
      type: 'date',
      value: only && currentChoice(only) === 'date' ? dayOf(only.expiry!) : '',
      shownIf: { name: 'expiry', value: 'date' },
    },
  ];
  const send = forEach(machines, (machine, { expiry, day }) => expiryRequest(machine, expiry, day));
  async function action(values: Values) {
    // A wrong date is an error of the field, and not one of each machine.
    if (values.expiry === 'date') endOfDay(values.day);
    await send(values);
  }
  return {
    title: `Key expiry for ${named(machines)}`,
    submit: 'Save',
    isEdit: machines.length === 1,
    fields,
    action,
  };
}
