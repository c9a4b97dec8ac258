// Dialog for the key expiry of machines.

import { useState } from 'preact/hooks';
import type { DialogProps, Field, Values } from '../form';
import type { Machine } from '../types';
import { forEach, named } from './bulk';
import { currentChoice, dayOf, endOfDay, expiryChoices, expiryRequest } from './expiry';

export function editExpiry(machines: Machine[]): DialogProps {
  const field: Field = {
    name: 'expiry',
    label: 'Expiry',
    hint: 'When its key expires, a node has no access until it logs in again.',
    control: (attributes) => <Choice machines={machines} {...attributes} />,
  };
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
    fields: [field],
    action,
  };
}

function Choice({ machines, ...attributes }: { machines: Machine[]; id: string; name: string }) {
  const only = machines.length === 1 ? machines[0] : undefined;
  const [choice, setChoice] = useState(only ? currentChoice(only) : '');
  const [day, setDay] = useState(only && currentChoice(only) === 'date' ? dayOf(only.expiry!) : '');
  return (
    <>
      <select {...attributes} required value={choice} onInput={(event) => setChoice(event.currentTarget.value)}>
        {!only && <option value="">Choose</option>}
        {expiryChoices(machines).map(([value, label]) => (
          <option key={value} value={value}>
            {label}
          </option>
        ))}
      </select>
      {choice === 'date' && (
        <input
          type="date"
          name="day"
          aria-label="Date"
          required
          value={day}
          onInput={(event) => setDay(event.currentTarget.value)}
        />
      )}
    </>
  );
}
