// Parts that all pages use.

import {
  ArrowLeft,
  Check,
  CircleCheck,
  CircleX,
  Copy,
  Info,
  type LucideIcon,
  Search as Lens,
  TriangleAlert,
} from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { now } from './clock';
import { type Resource, live } from './live';
import { duration } from './text';

/** Time for which a button shows that it has copied its text. */
const COPIED_MS = 1500;

export type Tone = 'good' | 'warn' | 'bad' | 'plain';

/** Icons are most of the elements of a page, so each is rendered only once. */
export const Icon = ({ of: Shape }: { of: LucideIcon }) =>
  useMemo(() => <Shape class="icon" size={16} aria-hidden="true" />, [Shape]);

/** Three connected replicas. */
export const Logo = () => (
  <svg class="logo" viewBox="0 0 32 32" aria-hidden="true">
    <rect width="32" height="32" rx="8" />
    <path d="M16 9.5 9 21.5h14z" />
    <circle cx="16" cy="9.5" r="3.4" />
    <circle cx="9" cy="21.5" r="3.4" />
    <circle cx="23" cy="21.5" r="3.4" />
  </svg>
);

interface PageProps {
  title: string;
  /** Line below the title. */
  summary?: ComponentChildren;
  /** Title and link of the list to which the page belongs. */
  back?: [string, string];
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

/** Heading and contents of a page. */
export function Page({ title, summary, back, actions, children }: PageProps) {
  useEffect(() => void (document.title = `${title} · Hydrascale`), [title]);
  return (
    <>
      {back && (
        <a class="back" href={back[1]}>
          <Icon of={ArrowLeft} />
          {back[0]}
        </a>
      )}
      <div class="page-heading">
        <div>
          <h1>{title}</h1>
          {summary && <div class="summary">{summary}</div>}
        </div>
        <div class="buttons">{actions}</div>
      </div>
      {children}
    </>
  );
}

export const Section = (props: {
  title: string;
  summary?: ComponentChildren;
  actions?: ComponentChildren;
  children: ComponentChildren;
}) => (
  <section>
    <div class="heading">
      <div>
        <h2>{props.title}</h2>
        {props.summary && <div class="summary">{props.summary}</div>}
      </div>
      <div class="buttons">{props.actions}</div>
    </div>
    {props.children}
  </section>
);

/** Links to the parts of a page, by their titles. */
export const Tabs = ({ links, current }: { links: Record<string, string>; current: string }) => (
  <div class="tabs">
    {Object.entries(links).map(([title, href]) => (
      <a key={title} href={href} aria-current={title === current ? 'true' : undefined}>
        {title}
      </a>
    ))}
  </div>
);

export const Badge = (props: { tone?: Tone; children: ComponentChildren }) => (
  <span class={`badge ${props.tone ?? 'plain'}`}>{props.children}</span>
);

/** Tag, group or another name of the policy. */
export const Chip = ({ text, href }: { text: string; href?: string }) =>
  href ? (
    <a class="chip" href={href}>
      {text}
    </a>
  ) : (
    <span class="chip">{text}</span>
  );

/** State as a coloured dot with a text. */
export const Status = (props: { tone: Tone; children: ComponentChildren }) => (
  <span class={`status is-${props.tone}`}>{props.children}</span>
);

export function Time(props: { at: string }) {
  const ahead = Date.parse(props.at) - now();
  const text = ahead > 5000 ? `in ${duration(ahead)}` : ahead > -60_000 ? 'just now' : `${duration(-ahead)} ago`;
  return (
    <time datetime={props.at} title={props.at}>
      {props.at.startsWith('0001') ? 'never' : text}
    </time>
  );
}

/** Message of the server, in which commands are between backticks. */
export const Message = ({ text }: { text: string }) => (
  <>{text.split('`').map((part, index) => (index % 2 ? <code>{part}</code> : part))}</>
);

export const TONE_ICONS = { good: CircleCheck, warn: TriangleAlert, bad: CircleX, plain: Info };

export const Notice = (props: { tone: Tone; actions?: ComponentChildren; children: ComponentChildren }) => (
  <div class={`notice ${props.tone}`} role={props.tone === 'bad' ? 'alert' : 'status'}>
    <Icon of={TONE_ICONS[props.tone]} />
    <div>{props.children}</div>
    {props.actions}
  </div>
);

/** Place of a list that has no entries, with the way to the first one. */
export const Empty = (props: {
  icon: LucideIcon;
  title: string;
  action?: ComponentChildren;
  children?: ComponentChildren;
}) => (
  <div class="empty">
    <Icon of={props.icon} />
    <strong>{props.title}</strong>
    {props.children && <p>{props.children}</p>}
    {props.action}
  </div>
);

export interface ButtonProps {
  onClick: () => unknown;
  /** Name for screen readers, if it is not the text. */
  label?: string;
  /** `danger` is filled, for the confirmation; `destructive` opens that confirmation. */
  kind?: 'primary' | 'danger' | 'destructive' | 'ghost';
  icon?: LucideIcon;
  children?: ComponentChildren;
}

export const Button = ({ onClick, label, kind, icon, children }: ButtonProps) => (
  <button
    type="button"
    class={kind}
    aria-label={label}
    title={children ? undefined : label}
    onClick={() => void onClick()}
  >
    {icon && <Icon of={icon} />}
    {children}
  </button>
);

/** `what` completes the name of the button, as in "Copy the address". */
export function CopyButton({ text, what }: { text: string; what: string }) {
  const [isCopied, setCopied] = useState(false);
  async function onClick() {
    await copy(text);
    setCopied(true);
    setTimeout(() => setCopied(false), COPIED_MS);
  }
  return (
    <Button
      kind="ghost"
      icon={isCopied ? Check : Copy}
      label={isCopied ? 'Copied' : `Copy ${what}`}
      onClick={onClick}
    />
  );
}

async function copy(text: string) {
  if (isSecureContext) return navigator.clipboard.writeText(text);
  // Over plain HTTP, browsers offer only this older way.
  const onCopy = (event: ClipboardEvent) => (event.clipboardData?.setData('text/plain', text), event.preventDefault());
  document.addEventListener('copy', onCopy, { once: true });
  document.execCommand('copy');
}

/** Short value, such as an address, with a button that copies it. */
export const Copyable = ({ text }: { text: string }) => (
  <span class="copyable">
    <code>{text}</code>
    <CopyButton text={text} what={text} />
  </span>
);

/** Command or secret, with a button that copies it. */
export const Code = ({ text, what = 'the command' }: { text: string; what?: string }) => (
  <div class="code">
    <pre>
      {text.split(/(?<!\S)(--[\w-]{1,30})/).map((part, index) => (index % 2 ? <span class="flag">{part}</span> : part))}
    </pre>
    <CopyButton text={text} what={what} />
  </div>
);

export const Facts = ({ facts }: { facts: Record<string, ComponentChildren> }) => (
  <dl>
    {Object.entries(facts).map(
      ([name, value]) =>
        (value || value === 0) && (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ),
    )}
  </dl>
);

/** Shows a response once it has arrived, and its error unless the whole cluster is unavailable. */
export function Loaded<T>({ from, show }: { from: Resource<T>; show: (data: T) => ComponentChildren }) {
  if (live.outage && !from.data) return <p class="empty">Not available until the cluster responds again.</p>;
  const error = !live.outage && from.error;
  return (
    <>
      {error && (
        <Notice tone="bad">
          <Message text={error.message} />
        </Notice>
      )}
      {from.data ? show(from.data) : !error && <p class="loading">Loading…</p>}
    </>
  );
}

/** Text field that filters while the user types. */
export const Search = (props: { label: string; value: string; hint?: string; onChange: (text: string) => void }) => (
  <div class="search">
    <Icon of={Lens} />
    <input
      type="search"
      aria-label={props.label}
      value={props.value}
      placeholder={props.hint ?? props.label}
      autocapitalize="off"
      spellcheck={false}
      onInput={(event) => props.onChange(event.currentTarget.value)}
    />
  </div>
);
