// Session, and responses that follow the state of the cluster.
//
// A probe reads the log index every second. When it changes, the responses that the page shows are loaded again.

import { type ApiError, type Options, asError, confirmIndex, noteChange, send, storedKey } from './api';
import { setClock } from './clock';
import { type ChangeOptions, callReviewed } from './dry_run';
import { forgetAll, recall, remember } from './last_known';
import { includesScope } from './link_command';
import { redraw } from './redraw';
import type { Session } from './types';

const PROBE_INTERVAL_MS = 1000;
/** Giving up closes the connection, so that the balancer can choose another replica for the next probe. */
const PROBE_TIMEOUT_MS = 4000;
/** After a response, its next load waits this many times as long as it took: large tailnets change all the time. */
const PAUSE_FACTOR = 10;
const PAUSE_MAX_MS = 30_000;
/** Time for which a response is kept while no page shows it. */
const KEEP_MS = 600_000;
/** Statuses with which the server refuses a session: its key is invalid, has no rights here, or the tailnet is gone. */
const REFUSALS = [401, 403, 404];
export const CLUSTER_STATUS = '/v1/cluster/status';

export interface Resource<T> {
  data?: T;
  etag?: string;
  /** Error of the last load; `data` is then older. */
  error?: ApiError;
}

interface Entry extends Resource<unknown> {
  /** Value of `generation` at the start of the last load. */
  generation?: number;
  isLoading?: boolean;
  notBefore: number;
  confirmedAt: number;
  shownAt: number;
}

export const live = {
  session: undefined as Session | undefined,
  /** Error of the last probe. */
  outage: undefined as ApiError | undefined,
  /** Reason why the server has refused the session. No probe follows until the next sign-in. */
  refusal: undefined as ApiError | undefined,
  /** Time at which the oldest data of the page was last known to be current. */
  confirmedAt: Infinity,
};

const entries = new Map<string, Entry>();
/** Number of changes that were noticed. */
let generation = 0;
let probed = { index: '', at: 0 };

/** Requests the current data of a path, given the earlier data. */
type Loader<T> = (path: string, earlier?: T) => Promise<Resource<T>>;

async function get(path: string, options?: Options) {
  const response = await send(`GET ${path}`, options);
  return { data: await response.json(), etag: response.headers.get('ETag')?.replace(/^W\//, '') };
}

/** Returns the last response for a path, and loads it if it is outdated. A volatile one changes without the log. */
export function read<T>(path: string, isVolatile = false, loader?: Loader<T>): Resource<T> {
  const entry = entries.get(path) ?? { notBefore: 0, confirmedAt: Infinity, shownAt: 0 };
  entries.set(path, entry);
  entry.shownAt = performance.now();
  const isCurrent = entry.generation === generation && !isVolatile;
  if (isCurrent && !entry.isLoading && entry.data) entry.confirmedAt = Math.max(entry.confirmedAt, probed.at);
  // Each refusal is an audit record.
  const isRefused = entry.error?.status === 403;
  if (!isCurrent && !isRefused && !entry.isLoading && performance.now() >= entry.notBefore)
    load(path, entry, isVolatile, loader);
  live.confirmedAt = Math.min(live.confirmedAt, entry.confirmedAt);
  return entry as Resource<T>;
}

/** Ends the long pause after a slow response, because the user waits for the next one. */
export function hurry(path: string) {
  const entry = entries.get(path);
  if (entry) entry.notBefore = Math.min(entry.notBefore, entry.confirmedAt + PROBE_INTERVAL_MS);
}

/** Makes the next `read` of a path load it again, because its loader would request something else. */
export function refresh(path: string) {
  const entry = entries.get(path);
  if (entry) Object.assign(entry, { generation: undefined, notBefore: 0 });
}

/** Sends a request that changes something, after a question if it is risky, and loads the page's data again. */
export async function change<T>(request: string, body?: unknown, options: ChangeOptions<T> = {}): Promise<T> {
  try {
    return await callReviewed<T>(request, { ...options, body });
  } finally {
    reload();
  }
}

/** Loads the page's data again after a change. */
export function reload() {
  noteChange();
  generation += 1;
  entries.forEach((entry) => (entry.notBefore = 0));
  redraw();
}

/** Returns true if the session has a scope, such as `dns` or `dns:read`. */
export function can(scope: string) {
  // An additional tailnet has no routes about the cluster.
  if (scope.startsWith('cluster') && live.session?.tailnet) return false;
  return includesScope(live.session?.permissions ?? [], scope);
}

/** Returns true if the session's key is limited to users or tags. Most routes refuse such a key. */
export const isLimited = () => !!live.session?.limitedTo;

export const canEditPolicy = () => can('policy_file') && !live.session?.policyIsFile;

/** `onRound` runs each second while the page is visible, and is told whether the log has changed. */
export function startProbes(onRound: (hasChanged: boolean) => void) {
  const repeat = async () => {
    const before = generation;
    if (storedKey() && !live.refusal && (!document.hidden || !live.session)) await probe();
    if (!document.hidden) onRound(generation !== before);
    entries.forEach((entry, path) => performance.now() - entry.shownAt > KEEP_MS && entries.delete(path));
    setTimeout(repeat, PROBE_INTERVAL_MS);
  };
  repeat();
}

export async function probe() {
  const [at, key] = [performance.now(), storedKey()];
  try {
    const response = await send('GET /v1/session', { timeoutMs: PROBE_TIMEOUT_MS });
    const session = withUsableRights(await response.json());
    const index = response.headers.get('X-Raft-Applied-Index') ?? '';
    // Refusals are not repeated, so they must not outlast their cause.
    if (!live.session || rightsOf(session) !== rightsOf(live.session)) entries.clear();
    if (index !== probed.index) generation += 1;
    probed = { index, at };
    confirmIndex(index, at);
    Object.assign(live, { session, outage: undefined, refusal: undefined });
    remember('session', key, session);
    setClock(session.time);
  } catch (thrown) {
    // A new sign-in has replaced the key meanwhile.
    if (key !== storedKey()) return;
    const error = asError(thrown);
    if (REFUSALS.includes(error.status)) {
      Object.assign(live, { session: undefined, outage: undefined, refusal: error });
      forgetAll();
    } else {
      live.outage = error;
      if (!live.session) restoreLastKnown();
    }
  }
  redraw();
}

const rightsOf = ({ actor, permissions, isPerson }: Session) => [actor, isPerson, ...permissions].join();

/** Leaves only the rights to read in a suspended or deleted tailnet, so that no page offers a change. */
function withUsableRights(session: Session): Session {
  if (!session.tailnetState) return session;
  const permissions = session.permissions.map((scope) => scope.replace(/(:read)?$/, ':read'));
  return { ...session, permissions, grantableRoles: [], isPerson: false };
}

/** Restores the session and the cluster status after a reload during an outage. */
function restoreLastKnown() {
  live.session = recall<Session>('session')?.data;
  const [status, shownAt] = [recall('status'), performance.now()];
  if (!status) return;
  entries.set(CLUSTER_STATUS, { data: status.data, confirmedAt: shownAt - status.ageMs, shownAt, notBefore: 0 });
}

async function load<T>(path: string, entry: Entry, isVolatile: boolean, loader?: Loader<T>) {
  // The state of the cluster matters most when replicas are slow, so it gets a short timeout and no long pause.
  loader ??= () => get(path, isVolatile ? { timeoutMs: PROBE_TIMEOUT_MS } : { followsProbe: true });
  const [start, key] = [performance.now(), storedKey()];
  Object.assign(entry, { isLoading: true, generation, notBefore: start });
  try {
    Object.assign(entry, await loader(path, entry.data as T), { error: undefined, confirmedAt: start });
    if (path === CLUSTER_STATUS && live.session) remember('status', key, entry.data);
  } catch (error) {
    entry.error = asError(error);
    // The same request may succeed without a change.
    if (![400, 404].includes(entry.error.status)) entry.generation = undefined;
  }
  const pause = entry.error || isVolatile ? 0 : Math.min(PAUSE_FACTOR * (performance.now() - start), PAUSE_MAX_MS);
  // A change of this page has reset the time meanwhile, and must show at once.
  if (entry.notBefore > 0) entry.notBefore = performance.now() + Math.max(pause, PROBE_INTERVAL_MS / 2);
  entry.isLoading = false;
  redraw();
}

/** Chooses a text by the kind of the tailnet. The configuration file describes only the first one. */
export const byTailnet = (first: string, additional: string) => (live.session?.tailnet ? additional : first);
