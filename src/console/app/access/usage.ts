// The last use of some access, as the connection logs tell it. Pure.

import type { AccessUsage } from '../openapi';

type Used = { usage?: AccessUsage | null };

export const hasUsage = (rows: Used[]) => rows.some((row) => row.usage);

/** Says "unused" only if no use can have been missed. */
export function usageText({ usage }: Used, format: (time: string) => string) {
  if (!usage) return '';
  if (usage.lastUsed) return format(usage.lastUsed) + (usage.unusedSince ? '' : ' or later');
  return usage.unusedSince ? `unused since ${format(usage.unusedSince)}` : 'unknown';
}

/** Orders unused access first, and unknown use last. */
export const usageKey = ({ usage }: Used) =>
  usage?.lastUsed ? Date.parse(usage.lastUsed) : usage?.unusedSince ? 0 : Number.MAX_SAFE_INTEGER;

/** Returns the column of a spreadsheet, if any row has a value for it. */
export const usageCsv = (rows: Used[]): Record<string, (row: Used) => string> =>
  hasUsage(rows) ? { 'Last use': (row) => usageText(row, String) } : {};

const day = (time: string) => new Date(time).toLocaleDateString(undefined, { dateStyle: 'medium' });

/** Returns the column of a table, if any row has a value for it. */
export const usageColumn = (rows: Used[]): Record<string, { key: typeof usageKey; cell: (row: Used) => string }> =>
  hasUsage(rows) ? { 'Last use': { key: usageKey, cell: (row) => usageText(row, day) } } : {};
