// Rows of a long table that are near the screen.

import { Virtualizer, observeWindowOffset, observeWindowRect } from '@tanstack/virtual-core';
import { useCallback, useLayoutEffect, useReducer, useRef, useState } from 'preact/hooks';

/** Rows beyond each edge of the screen, which the Tab key reaches. */
const SPARE_ROWS = 3;

/**
 * Returns the range of rows to render, the heights of the others, and the reference for the body of the table.
 * A row counts as `rowPixels` high until it has been rendered, with its position in `data-index`.
 */
export function useVirtualRows(all: { id: string }[], rowPixels: number) {
  const body = useRef<HTMLTableSectionElement>(null);
  const [, onChange] = useReducer<number, unknown>((renders) => renders + 1, 0);
  const [scrollMargin, setScrollMargin] = useState(0);
  const options = {
    count: all.length,
    getItemKey: useCallback((index: number) => all[index].id, [all]),
    scrollMargin,
    onChange,
    overscan: SPARE_ROWS,
    estimateSize: () => rowPixels,
    getScrollElement: () => window,
    initialRect: { width: innerWidth, height: innerHeight },
    initialOffset: () => scrollY,
    observeElementRect: observeWindowRect,
    observeElementOffset: observeWindowOffset,
    // Only the user scrolls.
    scrollToFn() {},
  };
  const [virtualizer] = useState(() => new Virtualizer<Window, Element>(options));
  virtualizer.setOptions(options);
  useLayoutEffect(() => virtualizer._didMount(), []);
  useLayoutEffect(() => virtualizer.measure(), [rowPixels]);
  useLayoutEffect(() => {
    virtualizer._willUpdate();
    virtualizer.measureElement(null);
    for (const row of body.current!.querySelectorAll('[data-index]')) virtualizer.measureElement(row);
    setScrollMargin(Math.round(body.current!.getBoundingClientRect().top + scrollY));
  });
  const rows = virtualizer.getVirtualItems();
  const [first, last] = [rows[0], rows.at(-1)];
  const above = first ? first.start - scrollMargin : 0;
  const below = virtualizer.getTotalSize() - (last ? last.end - scrollMargin : 0);
  return { body, first: first?.index ?? 0, end: (last?.index ?? -1) + 1, above, below };
}
