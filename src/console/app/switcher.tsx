// Choice of the tailnet that the console shows.

import { Check } from 'lucide-preact';
import { live, read } from './live';
import { Menu } from './menu';
import type { ListTailnetsResponse, Tailnet } from './openapi';

export const FIRST = 'default';
/** Number of tailnets in the menu. The Tailnets page has all, and a search. */
const ITEMS_MAX = 30;

/** The list is at the plain URL, also for the console of an additional tailnet. */
export const readTailnets = () => read<ListTailnetsResponse>('/../../../api/v1/tailnet');

export const consoleOf = (name: string) => (name === FIRST ? '/console' : `/t/${name}/console`);

/**
 * Shows the name of the tailnet once there are several, and lets an operator open another.
 * It is not a `select`, whose value changes with each arrow key.
 */
export function Switcher() {
  const { tailnet, seesTailnets } = live.session!;
  const tailnets = (seesTailnets && readTailnets().data?.tailnets) || [];
  if (tailnets.length < 2) return tailnet ? <strong class="switcher">{tailnet}</strong> : null;
  const current = tailnet ?? FIRST;
  const item = ({ name, state }: Tailnet) => ({
    label: name,
    note: state === 'active' ? undefined : state,
    icon: name === current ? Check : undefined,
    onSelect: () => name !== current && location.assign(consoleOf(name)),
  });
  const all = { label: 'All tailnets', onSelect: () => location.assign(`${consoleOf(FIRST)}#/tailnets`) };
  return (
    <div class="switcher">
      <Menu label={`Tailnet: ${current}`} items={[...tailnets.slice(0, ITEMS_MAX).map(item), all]}>
        <span>{current}</span>
      </Menu>
    </div>
  );
}
