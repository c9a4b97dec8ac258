// Export of machines for spreadsheets. Pure.

import type { Machine } from '../types';
import { isConnected, ownerOf, seenAt } from './filter';
import { systemOf, versionOf } from './versions';

const COLUMNS: Record<string, (machine: Machine) => unknown> = {
  ID: (machine) => machine.id,
  Name: (machine) => machine.givenName,
  'Host name': (machine) => machine.name,
  User: (machine) => ownerOf(machine)?.name,
  Tags: (machine) => machine.tags.join(' '),
  Addresses: (machine) => machine.ipAddresses.join(' '),
  System: systemOf,
  Version: versionOf,
  Connected: isConnected,
  'Last seen': (machine) => new Date(seenAt(machine)).toISOString(),
  Created: (machine) => machine.createdAt,
  'Key expiry': (machine) => machine.expiry,
  'Approved routes': (machine) => machine.approvedRoutes.join(' '),
};

/** Clients choose their host names. An apostrophe keeps a spreadsheet from running one as a formula. */
function cell(value: unknown) {
  // Some spreadsheets split at semicolons or tabs, and then ignore the quotes.
  const text = String(value ?? '').replace(/(^|[;\t\r\n])(?=[\s"]*[=+\-@])/g, "$1'");
  return `"${text.replaceAll('"', '""')}"`;
}

export function csvOf<T>(columns: Record<string, (item: T) => unknown>, items: T[]) {
  const rows = items.map((item) => Object.values(columns).map((value) => value(item)));
  return [Object.keys(columns), ...rows].map((row) => `${row.map(cell).join(',')}\r\n`).join('');
}

export const toCsv = (machines: Machine[]) => csvOf(COLUMNS, machines);
