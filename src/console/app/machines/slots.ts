// Reuse of the elements of a long table: changing a row is faster than creating one. Pure.

/** Returns a number for each id. An id keeps its number, and a new one gets the lowest that is free. */
export function assignSlots(before: Map<string, number>, ids: string[]) {
  const taken = new Set(ids.map((id) => before.get(id)));
  let next = 0;
  function free() {
    while (taken.has(next)) next += 1;
    return next++;
  }
  return new Map(ids.map((id) => [id, before.get(id) ?? free()]));
}
