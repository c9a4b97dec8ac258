// Text that the user has stopped typing.

import { useEffect, useState } from 'preact/hooks';

const PAUSE_MS = 200;

/** Returns the value once it has not changed for a moment, so that a search sends no request for each key. */
export function useSettled(value: string) {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), PAUSE_MS);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}
