// Time of the cluster, by which keys expire. The browser's own clock can be wrong.

/** A smaller difference can come from the network. */
const TOLERANCE_MS = 3000;

let offsetMs = 0;

export const now = () => Date.now() + offsetMs;

/** Follows a time that the server has just sent. */
export function setClock(time: string) {
  const offset = Date.parse(time) - Date.now();
  if (Math.abs(offset - offsetMs) > TOLERANCE_MS) offsetMs = Math.abs(offset) > TOLERANCE_MS ? offset : 0;
}
