// Rows of a long table that are near the screen.

import { Virtualizer, observeWindowOffset, observeWindowRect } from '@tanstack/virtual-core';
import { useLayoutEffect, useReducer, useRef, useState } from 'preact/hooks';

/** Rows beyond each edge of the screen, which the Tab key reaches. */
const SPARE_ROWS = 3;

/** Returns the range of rows to render, and the reference for the body of the table. All rows are equally high. */
export function useVirtualRows(count: number, rowPixels: number) {
  const body = useRef<HTMLTableSectionElement>(null);
  const [, onChange] = useReducer<number, unknown>((renders) => renders + 1, 0);
  const [scrollMargin, setScrollMargin] = useState(0);
  const options = {
    count,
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
    setScrollMargin(Math.round(body.current!.getBoundingClientRect().top + scrollY));
  });
  const rows = virtualizer.getVirtualIndexes();
  return { body, first: rows[0] ?? 0, end: (rows.at(-1) ?? -1) + 1 };
}
