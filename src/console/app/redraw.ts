// Pages read their data from modules, and not from properties. A change of such data renders the whole page again.

import { useLayoutEffect, useReducer } from 'preact/hooks';

const listeners = new Set<() => void>();

/** Renders the page again before it is painted. */
export const redraw = () => listeners.forEach((listener) => listener());

/** Renders this component again at each `redraw`. The root needs it, and so do elements that are kept in a variable. */
export function useRedraw() {
  const [, listener] = useReducer<number, void>((count) => count + 1, 0);
  useLayoutEffect(() => {
    listeners.add(listener);
    return () => void listeners.delete(listener);
  }, []);
}
