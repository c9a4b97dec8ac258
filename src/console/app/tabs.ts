// Shares a sign-in between the open tabs. The key stays in the storage of each tab, so it ends with the last one.

import { OWNS_KEY, call, storeKey, storedKey } from './api';

/** Time for which a new tab waits for the others, before it shows the sign-in. */
const ANSWER_MS = 150;

type Note =
  | { kind: 'ask' }
  | { kind: 'signed-in'; key: string; isOwned: boolean; replaced?: string | null }
  | { kind: 'signed-out'; key: string | null };

const channel = new BroadcastChannel('hydrascale');
const tell = (note: Note) => channel.postMessage(note);

/** Gives the key of this tab to the tabs that have none that works, or the one that it has replaced. */
export function announceSignIn(replaced?: string | null) {
  const key = storedKey();
  if (key) tell({ kind: 'signed-in', key, replaced, isOwned: sessionStorage.getItem(OWNS_KEY) !== null });
}

export const announceSignOut = () => tell({ kind: 'signed-out', key: storedKey() });

/** Follows the sign-out of another tab, and revokes the key of this one if it has a session of its own. */
async function signOutToo(ended: string | null) {
  const [key, isOwned] = [storedKey(), sessionStorage.getItem(OWNS_KEY) !== null];
  sessionStorage.clear();
  if (key && key !== ended && isOwned) await call('DELETE /v1/session', { key }).catch(() => undefined);
  location.reload();
}

/** Follows the other tabs, and waits briefly for their key if this tab has none. */
export function joinTabs(isSignedIn: () => boolean, onSignIn: () => void) {
  return new Promise<void>((resolve) => {
    channel.onmessage = ({ data }: MessageEvent<Note>) => {
      if (data.kind === 'ask') return isSignedIn() && announceSignIn();
      if (data.kind === 'signed-out') return signOutToo(data.key);
      if (isSignedIn() && storedKey() !== data.replaced) return;
      storeKey(data.key, data.isOwned);
      onSignIn();
      resolve();
    };
    if (storedKey()) return resolve();
    tell({ kind: 'ask' });
    setTimeout(resolve, ANSWER_MS);
  });
}
