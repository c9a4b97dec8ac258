// Menu of actions behind one button.

import { ChevronDown, Ellipsis, type LucideIcon } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Icon } from './ui';

/** Distance of a menu from its button and from the edge of the window, in pixels. */
const GAP = 4;

export interface MenuItem {
  label: string;
  /** Text at the right end, such as a number. */
  note?: string | number;
  icon?: LucideIcon;
  isDestructive?: boolean;
  onSelect: () => unknown;
}

interface MenuProps {
  /** Name of the button, such as "Actions for laptop". */
  label: string;
  /** Values other than items are left out, so that an item can have a condition. */
  items: (MenuItem | false | null | undefined | '')[];
  /** Text of the button; without one it shows three dots. */
  children?: ComponentChildren;
}

/** Shows nothing if it has no items. */
export function Menu({ label, children, ...props }: MenuProps) {
  const [isOpen, setOpen] = useState(false);
  const button = useRef<HTMLButtonElement>(null);
  const items = props.items.filter((item) => !!item);
  if (items.length === 0) return null;
  return (
    <>
      <button
        ref={button}
        type="button"
        class={children ? undefined : 'ghost'}
        aria-label={label}
        aria-haspopup="menu"
        aria-expanded={isOpen}
        onClick={() => setOpen(!isOpen)}
      >
        {children}
        <Icon of={children ? ChevronDown : Ellipsis} />
      </button>
      {isOpen && <List label={label} items={items} anchor={button.current!} onClose={() => setOpen(false)} />}
    </>
  );
}

function List({
  label,
  items,
  anchor,
  onClose,
}: {
  label: string;
  items: MenuItem[];
  anchor: HTMLElement;
  onClose: () => void;
}) {
  const list = useRef<HTMLDivElement>(null);
  const close = () => (anchor.focus({ preventScroll: true }), onClose());
  useLayoutEffect(() => {
    const element = list.current!;
    element.showPopover();
    element.querySelector('button')?.focus({ preventScroll: true });
    const listening = new AbortController();
    const isInside = (event: Event) => [element, anchor].some((part) => part.contains(event.target as Node));
    addEventListener('pointerdown', (event) => isInside(event) || onClose(), { signal: listening.signal });
    addEventListener('scroll', () => place(element, anchor), { signal: listening.signal });
    return () => listening.abort();
  }, []);
  // The button moves when the rows above it change.
  useLayoutEffect(() => place(list.current!, anchor));
  function onKeyDown(event: KeyboardEvent) {
    const buttons = [...list.current!.querySelectorAll('button')];
    const at = buttons.indexOf(event.target as HTMLButtonElement);
    const next = { ArrowDown: at + 1, ArrowUp: at - 1, Home: 0, End: -1 }[event.key];
    if (next !== undefined) buttons.at(next % buttons.length)?.focus();
    else if (event.key === 'Escape' || event.key === 'Tab') close();
    else return;
    event.preventDefault();
  }
  return (
    <div ref={list} class="menu" popover="manual" role="menu" aria-label={label} onKeyDown={onKeyDown}>
      {items.map(({ label, note, icon, isDestructive, onSelect }) => (
        <button
          key={label}
          type="button"
          role="menuitem"
          class={isDestructive ? 'destructive' : undefined}
          onClick={() => (close(), void onSelect())}
        >
          {icon && <Icon of={icon} />}
          {label}
          {note !== undefined && <small>{note}</small>}
        </button>
      ))}
    </div>
  );
}

/** Puts a menu below its button, or above it if there is no room. */
function place(menu: HTMLElement, anchor: HTMLElement) {
  const [{ width, height }, { top, bottom, right }] = [menu, anchor].map((part) => part.getBoundingClientRect());
  const fits = bottom + height + 2 * GAP < innerHeight;
  menu.style.top = `${Math.max(GAP, fits ? bottom + GAP : top - height - GAP)}px`;
  menu.style.left = `${Math.max(GAP, right - width)}px`;
}
