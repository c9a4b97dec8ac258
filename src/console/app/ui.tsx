// Parts that all pages use.

import { type Child, Fragment, h, useState } from './dom';
import { type Resource, live } from './live';
import { count, duration } from './text';

/** Number of rows by which a long table grows. */
const ROWS_PER_STEP = 100;

export type Tone = 'good' | 'warn' | 'bad' | 'plain';

export const Badge = (props: { tone?: Tone; children: Child }) => (
  <span class={`badge ${props.tone ?? 'plain'}`}>{props.children}</span>
);

export function Time(props: { at: string }) {
  const ahead = Date.parse(props.at) - Date.now();
  const text = ahead > 5000 ? `in ${duration(ahead)}` : ahead > -60_000 ? 'just now' : `${duration(-ahead)} ago`;
  return (
    <time datetime={props.at} title={props.at}>
      {props.at.startsWith('0001') ? 'never' : text}
    </time>
  );
}

/** Message of the server, in which commands are between backticks. */
export const Message = ({ text }: { text: string }) =>
  text.split('`').map((part, index) => (index % 2 ? <code>{part}</code> : part));

export const Notice = (props: { tone: Tone; children: Child }) => (
  <div class={`notice ${props.tone}`} role={props.tone === 'bad' ? 'alert' : 'status'}>
    {props.children}
  </div>
);

export const Button = (props: { onClick: () => unknown; label?: string; kind?: string; children: Child }) => (
  <button type="button" class={props.kind} aria-label={props.label} onClick={() => void props.onClick()}>
    {props.children}
  </button>
);

export const Section = (props: { title: string; actions?: Child; children: Child }) => (
  <section>
    <div class="heading">
      <h2>{props.title}</h2>
      <div class="buttons">{props.actions}</div>
    </div>
    {props.children}
  </section>
);

export const Facts = ({ facts }: { facts: Record<string, Child> }) => (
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
export function Loaded<T>({ from, show }: { from: Resource<T>; show: (data: T) => Child }) {
  const error = (!from.data || !live.outage) && from.error;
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

interface TableProps<T> {
  rows: T[];
  /** Cells by the heading of their column. */
  columns: Record<string, (row: T) => Child>;
  empty: string;
  id?: (row: T) => unknown;
}

/** Table whose rows become cards on a narrow screen. */
export function Table<T>({ rows, columns, empty, id }: TableProps<T>) {
  const [shown, setShown] = useState(ROWS_PER_STEP);
  if (rows.length === 0) return <p class="quiet">{empty}</p>;
  return (
    <>
      <table class="cards">
        <thead>
          <tr>
            {Object.keys(columns).map((name) => (
              <th scope="col">{name}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.slice(0, shown).map((row) => (
            <tr key={id?.(row)}>
              {Object.entries(columns).map(([name, cell]) => (
                <td data-name={name}>{cell(row)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length > shown && (
        <Button onClick={() => setShown(shown + ROWS_PER_STEP)}>Show more of {count(rows.length, 'row')}</Button>
      )}
    </>
  );
}

/** Text field that filters while the user types. */
export const Search = (props: { label: string; value: string; hint?: string; onChange: (text: string) => void }) => (
  <label class="field">
    {props.label}
    <input
      type="search"
      value={props.value}
      placeholder={props.hint}
      autocapitalize="off"
      spellcheck="false"
      onInput={(event: InputEvent) => props.onChange((event.target as HTMLInputElement).value)}
    />
  </label>
);
