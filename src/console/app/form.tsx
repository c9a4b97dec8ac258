// Forms and dialogs. The browser keeps what was typed; an error appears at its field.

import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { asError, cancelChanges } from './api';
import { question } from './dry_run';
import { fieldOf, inWordsOf, problemOf } from './input';
import type { Resource } from './live';
import type { MenuItem } from './menu';
import { redraw, useRedraw } from './redraw';
import { words } from './text';
import { Button, type ButtonProps, Code, Loaded, Message, Notice } from './ui';

export interface Field {
  /** Name of the value in the request, by which the server reports it. */
  name: string;
  label: string;
  type?: 'checkbox' | 'date' | 'datetime-local' | 'number' | 'password' | 'textarea';
  /** Labels by value, for a list to choose from. After a first value that is empty, the user must choose. */
  options?: [string, string][];
  /** Values that a text field offers while the user types. */
  suggestions?: string[];
  /** Replaces the text field. It must contain an input that has these attributes. */
  control?: (attributes: { id: string; name: string }) => ComponentChildren;
  /** Buttons below a text field with a list, which add and remove its words. */
  picker?: Picker;
  value?: string | boolean;
  hint?: string;
  /** Example that an empty field shows. */
  placeholder?: string;
  isOptional?: boolean;
  /** Value that another field must have for this one to be a part of the form. */
  shownIf?: { name: string; value: string };
  /** Limits of a number, which is always a whole one. */
  min?: number;
  max?: number;
  /** Returns what is wrong with a text that is not blank. */
  check?: (text: string) => string | false | undefined;
}

export type Picker = (chosen: string[], choose: (words: string[]) => void) => ComponentChildren;

/** Values by name, without white space at their ends. The value of a checkbox is present if it is checked. */
export type Values = Record<string, string>;

interface FormProps {
  fields?: Field[];
  submit: string;
  isDestructive?: boolean;
  /** True if the fields show current values. The action then runs only if the user has changed one. */
  isEdit?: boolean;
  /** `edited` has the names of the fields that the user has changed. */
  action: (values: Values, edited: Set<string>) => Promise<unknown>;
  /** Tells what the action would do, while the input has no error that the form can see. */
  preview?: (values: Values, edited: Set<string>) => ComponentChildren;
  /** Further buttons. */
  children?: ComponentChildren;
}

export interface DialogProps extends Partial<FormProps> {
  title: string;
  /** A component in it that shows live data must call `useRedraw`. */
  content?: ComponentChildren;
  isWide?: boolean;
  /** Replaces `fields` if they depend on a response. The form appears once that has arrived. */
  readFields?: () => Resource<Field[]>;
}

let lastId = 0;
let dialog: (DialogProps & { id: number }) | undefined;

export function Form(props: FormProps & { onDone?: () => void }) {
  const { submit, isDestructive, isEdit, action, preview, onDone, children } = props;
  const [fields, updateFields] = useShownFields(props.fields ?? []);
  const [failure, setFailure] = useState<{ message: string; at?: string } | undefined>(undefined);
  const [isBusy, setBusy] = useState(false);
  const [shown, setShown] = useState<ComponentChildren>(null);
  const id = useMemo(() => ++lastId, []);
  const [form, first] = [useRef<HTMLFormElement>(null), useRef<Values>({})];
  const controlOf = (name?: string) => document.getElementById(`${id}-${name}`) as HTMLInputElement | null;
  useLayoutEffect(() => controlOf(failure?.at)?.focus(), [failure]);
  useLayoutEffect(() => {
    first.current = valuesOf(form.current!, fields);
    showPreview();
  }, []);

  function readInput() {
    const values = valuesOf(form.current!, fields);
    const edited = new Set(
      Object.keys({ ...first.current, ...values }).filter((name) => values[name] !== first.current[name]),
    );
    // A stored value that the form would refuse must not prevent the change of another field.
    const [problem] = fields
      .filter(({ name }) => !isEdit || edited.has(name))
      .map((field) => ({
        at: field.name,
        message: problemOf(field, values[field.name], controlOf(field.name)?.validity),
      }))
      .filter(({ message }) => message);
    return { values, edited, problem, isUnchanged: isEdit && edited.size === 0 };
  }

  function showPreview() {
    if (!preview) return;
    const { values, edited, problem, isUnchanged } = readInput();
    setShown(problem || isUnchanged ? null : preview(values, edited));
  }

  function onInput() {
    updateFields(valuesOf(form.current!, fields));
    showPreview();
  }

  async function onSubmit(event: SubmitEvent) {
    event.preventDefault();
    if (isBusy) return;
    const { values, edited, problem, isUnchanged } = readInput();
    if (problem) return setFailure(problem);
    setBusy(true);
    try {
      if (!isUnchanged) await action(values, edited);
      setFailure(undefined);
      onDone?.();
    } catch (thrown) {
      const error = asError(thrown);
      setFailure({ message: inWordsOf(fields, error.message), at: fieldOf(error, fields, values)?.name });
    }
    setBusy(false);
  }

  return (
    <form ref={form} noValidate onSubmit={onSubmit} onInput={onInput}>
      {fields.map((field) => (
        <Input
          key={field.name}
          id={`${id}-${field.name}`}
          field={field}
          error={field.name === failure?.at && failure.message}
        />
      ))}
      {shown}
      {failure && !failure.at && (
        <Notice tone="bad">
          <Message text={failure.message} />
        </Notice>
      )}
      <div class="buttons">
        <button class={isDestructive ? 'danger' : 'primary'} aria-disabled={isBusy}>
          {submit}
        </button>
        {children}
      </div>
    </form>
  );
}

/** Returns the fields that the form shows, and the function that takes its new values. */
function useShownFields(all: Field[]) {
  const [values, setValues] = useState(() => Object.fromEntries(all.map(({ name, value }) => [name, value])));
  const fields = all.filter(({ shownIf }) => !shownIf || values[shownIf.name] === shownIf.value);
  return [fields, (next: Values) => all.some((field) => field.shownIf) && setValues(next)] as const;
}

function valuesOf(form: HTMLFormElement, fields: Field[]): Values {
  const isSecret = (name: string) => fields.some((field) => field.name === name && field.type === 'password');
  const entries = [...new FormData(form)] as [string, string][];
  return Object.fromEntries(entries.map(([name, text]) => [name, isSecret(name) ? text : text.trim()]));
}

function Input({ id, field, error }: { id: string; field: Field; error?: string | false }) {
  const { name, type, options, suggestions } = field;
  // Later values of the server must not replace what the user has chosen.
  const value = useMemo(() => field.value, []);
  const common = { id, name, 'aria-invalid': !!error, 'aria-describedby': `${id}-note` };
  const defaultValue = typeof value === 'string' ? value : undefined;
  const text = {
    ...common,
    defaultValue,
    placeholder: field.placeholder,
    required: !field.isOptional,
    autocapitalize: 'off',
    spellcheck: false,
  } as const;
  const control = () => {
    if (field.control) return field.control(common);
    if (type === 'checkbox') return <input {...common} type={type} defaultChecked={!!value} />;
    if (type === 'textarea') return <textarea {...text} rows={3} />;
    // A browser's own number field drops the characters that it does not accept, and changes with the mouse wheel.
    if (type === 'number') return <input {...text} inputmode="numeric" autocomplete="off" />;
    if (!options)
      return <input {...text} type={type as 'text'} list={suggestions && `${id}-list`} autocomplete="off" />;
    return (
      <select {...common} required={options[0]?.[0] === '' && !field.isOptional}>
        {options.map(([one, label]) => (
          <option key={one} value={one} selected={one === value}>
            {label}
          </option>
        ))}
      </select>
    );
  };
  return (
    <div class={type === 'checkbox' ? 'field check' : 'field'}>
      <label for={id}>{field.label}</label>
      {control()}
      {suggestions && (
        <datalist id={`${id}-list`}>
          {suggestions.map((suggestion) => (
            <option key={suggestion} value={suggestion} />
          ))}
        </datalist>
      )}
      <small id={`${id}-note`} class={error ? 'error' : undefined}>
        {error ? <Message text={error} /> : field.hint}
      </small>
      {field.picker && <Picked id={id} picker={field.picker} />}
    </div>
  );
}

/** Keeps a picker and the text field with this id equal. */
function Picked({ id, picker }: { id: string; picker: Picker }) {
  const [text, setText] = useState('');
  const input = () => document.getElementById(id) as HTMLInputElement;
  useLayoutEffect(() => {
    setText(input().value);
    input().addEventListener('input', () => setText(input().value));
  }, []);
  function choose(chosen: string[]) {
    input().value = chosen.join(', ');
    input().dispatchEvent(new Event('input', { bubbles: true }));
  }
  return <>{picker(words(text), choose)}</>;
}

/** Opens a dialog. It closes when its action succeeds, unless the action has opened another one. */
export function openDialog(props: DialogProps) {
  dialog = { ...props, id: ++lastId };
  redraw();
}

export function closeDialog() {
  question?.answer('no');
  // Unlike a removal, this returns the focus to the button that has opened the dialog.
  document.querySelector('dialog')?.close();
  dialog = undefined;
  redraw();
}

function cancelAction() {
  cancelChanges();
  const content = (
    <p>The console has stopped sending requests, but a request that was already sent may still take effect.</p>
  );
  openDialog({ title: 'The change may have been made', content });
}

/** Opens a dialog at once, and fills it when its contents have arrived, unless it has been closed. */
export async function openLater(title: string, contents: Promise<Omit<DialogProps, 'title'>>) {
  openDialog({ title, isWide: true, content: <p class="loading">Loading…</p> });
  const id = dialog?.id;
  const props = await contents;
  if (dialog?.id === id) openDialog({ title, isWide: true, ...props });
}

/** Shows a secret that the server does not return again. */
export function showSecret(title: string, secret: string, command?: string) {
  const content = (
    <>
      <p>Copy it now. It will not be shown again.</p>
      <Code text={secret} what="the secret" />
      {command && <Code text={command} />}
    </>
  );
  openDialog({ title, content });
}

export function showWarnings(title: string, warnings: string[] = []) {
  if (warnings.length > 0)
    openDialog({
      title,
      content: warnings.map((text) => (
        <p>
          <Message text={text} />
        </p>
      )),
    });
}

export function OpenDialog() {
  useRedraw();
  return dialog ? <Dialog key={dialog.id} {...dialog} /> : null;
}

function Dialog({ id, title, content, isWide, readFields, action, submit, ...form }: DialogProps & { id: number }) {
  const element = useRef<HTMLDialogElement | null>(null);
  useLayoutEffect(() => element.current?.showModal(), []);
  const close = () => dialog?.id === id && closeDialog();
  const isRunning = useRef(false);
  async function run(values: Values, edited: Set<string>) {
    isRunning.current = true;
    await action!(values, edited).finally(() => (isRunning.current = false));
  }
  const cancel = () => (isRunning.current && dialog?.id === id ? cancelAction() : close());
  const fields = readFields?.() ?? { data: form.fields ?? [] };
  return (
    <dialog ref={element} class={isWide ? 'wide' : undefined} aria-labelledby="dialog-title" onClose={cancel}>
      <h2 id="dialog-title">{title}</h2>
      {content}
      <Loaded from={fields} show={() => null} />
      {action && fields.data ? (
        <Form {...form} fields={fields.data} submit={submit ?? title} action={run} onDone={close}>
          <Button onClick={cancel}>Cancel</Button>
        </Form>
      ) : (
        <div class="buttons">
          <Button onClick={close}>Close</Button>
        </div>
      )}
    </dialog>
  );
}

/** Button that opens a dialog. `about` completes its name for screen readers. */
export const DialogButton = ({ about, dialog, children, ...button }: DialogButtonProps) => (
  <Button
    {...button}
    label={about && `${children} ${about}`}
    onClick={() => openDialog({ submit: children, ...dialog() })}
  >
    {children}
  </Button>
);

interface DialogButtonProps extends Pick<ButtonProps, 'kind' | 'icon'> {
  about?: string;
  dialog: () => DialogProps;
  children: string;
}

/** Item of a menu that opens a dialog. */
export const dialogItem = (label: string, dialog: () => DialogProps, item: Partial<MenuItem> = {}): MenuItem => ({
  ...item,
  label,
  onSelect: () => openDialog({ submit: label, isDestructive: item.isDestructive, ...dialog() }),
});
