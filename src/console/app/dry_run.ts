// Dry runs, and the question before a risky change. Every change of the console passes through here.

import type { ComponentChildren } from 'preact';
import { ApiError, type Options, asError, call, cancelChanges, changeSignal } from './api';
import { callAndFollow } from './enforcement';
import { managedWarning } from './managed';
import type { Risk } from './openapi';
import { redraw } from './redraw';

/** Requests that do not change a tailnet. */
const WITHOUT_DRY_RUN = /^\w+ \/v\d\/(cluster\/|certificate\/|oidc\/(test|provider)|webhooks\/.*\/test)/;

/** Questions for the risks that can lock people out of the tailnet. Only an answer to such a question covers them. */
const LOCKOUTS = [
  { code: 'own_access', title: 'Give up your own access?', confirmation: 'Give up my access' },
  { code: 'last_owner', title: 'Leave the tailnet without an owner?', confirmation: 'Remove the last owner' },
];

export type Section = 'gained' | 'lost' | 'potential' | 'hosts' | 'nodes' | 'netmaps';
export type Listing = { items: { text: string }[]; total: number };

/** What a request would do. `T` is its response, which only some endpoints include. */
export interface DryRun<T = unknown> {
  effects: Record<Section, Listing> & { risks: Risk[]; incomplete: boolean; filtered: boolean };
  notes: string[];
  fingerprint: string;
  response?: T;
}

export interface ChangeOptions<T> extends Options {
  /** Preview that the user has already confirmed. */
  shown?: DryRun<T>;
  /** Adds to the effects in a question. */
  describe?: (preview: DryRun<T>) => ComponentChildren;
  series?: Series;
}

/** State that the requests of one action share. */
export interface Series {
  /** Kinds of risks that the user has accepted for all requests. */
  accepted: Set<string>;
  /** True while other requests follow, for which the caller needs its access. */
  hasMore: boolean;
}

/** Thrown instead of a change that would lock out the caller before the end of its series. */
export class Postponed extends Error {}

export interface Question {
  title: string;
  /** The effects, or the reason why they are unknown. */
  preview: DryRun | ApiError;
  details: ComponentChildren;
  /** Text of the button that applies the change. */
  confirmation: string;
  /** True if the user can accept these kinds of risks for the rest of a series. */
  isSeries: boolean;
  answer: (answer: 'yes' | 'all' | 'no') => void;
}

/** The question that waits for an answer. */
export let question: Question | undefined;

/** Returns what a request such as `DELETE /v1/node/7` would do, and throws if it would be refused. */
export const dryRun = <T>(request: string, options: Options = {}) =>
  call<DryRun<T>>(request.replace(/ \/v\d/, '$&/dry-run'), { ...options, isRead: true });

/** Returns true if the error of a dry run says nothing about the change itself. */
export const isInconclusive = ({ status }: ApiError) => status === 0 || status === 429 || status >= 500;

/** Like `call`, but asks before a risky change, and again if its effects have changed. */
export async function callReviewed<T>(request: string, options: ChangeOptions<T>): Promise<T> {
  const signal = changeSignal();
  const warning = !options.series?.accepted.has('managed') && (await managedWarning(request, options.body));
  if (warning)
    await ask('Change what a file manages?', withRisks([{ code: 'managed', text: warning }]), {
      series: options.series,
    });
  let ifEffects = await review(request, options);
  for (;;) {
    try {
      return await callAndFollow<T>(request, { ...options, ifEffects });
    } catch (thrown) {
      signal.throwIfAborted();
      const error = asError(thrown);
      if (error.dryRun) ifEffects = await ask('The effects have changed', error.dryRun as DryRun<T>, options);
      else if (ifEffects && error.status === 429) ifEffects = await ask('The effects are unknown', error, options);
      else throw error;
    }
  }
}

/** Returns the risks of a request. One that would be refused has none, and unknown effects are a risk. */
export async function risksOf(request: string, options: Options = {}): Promise<Risk[]> {
  const preview = await dryRun(request, options).catch(asError);
  if (!(preview instanceof ApiError)) return preview.effects.risks;
  return isInconclusive(preview) ? [{ code: 'unknown', text: `some effects are unknown: ${preview.message}` }] : [];
}

/** Asks about the risks of requests that have not been sent, if there are any. Throws if the user declines. */
export async function confirmRisks(risks: Risk[]) {
  if (risks.length > 0) await ask('Apply this change?', withRisks(risks), {});
}

/** Returns the first risk of each kind that locks people out. */
export const lockoutsAmong = (risks: Risk[]) =>
  LOCKOUTS.flatMap(({ code }) => risks.find((risk) => risk.code === code) ?? []);

/** Returns a preview that has nothing but risks. */
function withRisks(risks: Risk[]): DryRun {
  const none = { items: [], total: 0 };
  const sections = { gained: none, lost: none, potential: none, hosts: none, nodes: none, netmaps: none };
  return { effects: { ...sections, risks, incomplete: false, filtered: false }, notes: [], fingerprint: '' };
}

/** Asks if the change is risky. A preview that fails must not prevent it: it may be an urgent revocation. */
async function review<T>(request: string, options: ChangeOptions<T>) {
  const { shown, series } = options;
  if (shown) return lockoutOf(shown) ? ask('Apply this change?', shown, options) : shown.fingerprint;
  if (WITHOUT_DRY_RUN.test(request)) return undefined;
  const signal = changeSignal();
  const preview = await dryRun<T>(request, options).catch(asError);
  signal.throwIfAborted();
  // The real request reports a refusal.
  if (preview instanceof ApiError && !isInconclusive(preview)) return undefined;
  postponeLockout(preview, series);
  if (kindsOf(preview).every((kind) => series?.accepted.has(kind))) return undefined;
  return ask(preview instanceof ApiError ? 'The effects are unknown' : 'Apply this change?', preview, options);
}

/** Returns the kinds of the risks. Effects that are unknown are a kind of their own. */
const kindsOf = (preview: DryRun | ApiError) =>
  preview instanceof ApiError ? ['unknown'] : preview.effects.risks.map((risk) => risk.code);

const lockoutOf = (preview: DryRun | ApiError, series?: Series) =>
  LOCKOUTS.find(({ code }) => kindsOf(preview).includes(code) && !series?.accepted.has(code));

function postponeLockout(preview: DryRun | ApiError, series?: Series) {
  if (series?.hasMore && kindsOf(preview).includes('own_access')) throw new Postponed();
}

/** Returns the fingerprint of the effects that the user has confirmed, and throws if the user declines. */
async function ask<T>(title: string, preview: DryRun<T> | ApiError, { describe, series }: ChangeOptions<T>) {
  const known = preview instanceof ApiError ? undefined : preview;
  const lockout = lockoutOf(preview, series);
  postponeLockout(preview, series);
  const answer = await new Promise((resolve) => {
    question = {
      title: lockout?.title ?? title,
      confirmation: lockout?.confirmation ?? 'Apply',
      preview,
      details: known && describe?.(known),
      isSeries: !!series?.hasMore && !lockout,
      answer: resolve,
    };
    redraw();
  });
  question = undefined;
  redraw();
  if (answer === 'no') {
    cancelChanges();
    throw new ApiError('the change was not applied');
  }
  if (answer === 'all' && !lockout) for (const kind of kindsOf(preview)) series?.accepted.add(kind);
  return known?.fingerprint;
}
