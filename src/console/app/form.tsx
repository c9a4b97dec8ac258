// Forms and dialogs. The browser keeps what was typed; an error appears at the field that the server names.

import { type ApiError, asError } from './api';
import { type Child, Fragment, h, redraw, useEffect, useMemo, useRef, useState } from './dom';
import { Button, Message, Notice } from './ui';

export interface Field {
  /** Name of the value in the request, by which the server reports it. */
  name: string;
  label: string;
  type?: 'checkbox' | 'number' | 'password' | 'textarea';
  /** Labels by value, for a list to choose from. */
  options?: [string, string][];
  value?: string | boolean;
  hint?: string;
  isOptional?: boolean;
}

/** Values by name; the value of a checkbox is present if it is checked. */
export type Values = Record<string, string>;

interface FormProps {
  fields?: Field[];
  submit: string;
  isDestructive?: boolean;
  action: (values: Values) => Promise<unknown>;
  /** Further buttons. */
  children?: Child;
}

interface DialogProps extends Partial<FormProps> {
  title: string;
  content?: Child;
}

let lastId = 0;
let dialog: (DialogProps & { id: number }) | undefined;

export function Form({ fields = [], submit, isDestructive, action, children }: FormProps) {
  const [error, setError] = useState<ApiError | undefined>(undefined);
  const [isBusy, setBusy] = useState(false);
  const id = useMemo(() => ++lastId, []);
  const invalid = error && fieldOf(error, fields);
  useEffect(() => document.getElementById(`${id}-${invalid?.name}`)?.focus(), [error]);

  async function onSubmit(event: SubmitEvent) {
    event.preventDefault();
    if (isBusy) return;
    const values = Object.fromEntries(new FormData(event.target as HTMLFormElement)) as Values;
    setBusy(true);
    try {
      await action(values);
      setError(undefined);
    } catch (thrown) {
      setError(asError(thrown));
    }
    setBusy(false);
  }

  return (
    <form onSubmit={onSubmit}>
      {fields.map((field) => (
        <Input key={field.name} id={`${id}-${field.name}`} field={field} error={field === invalid && error?.message} />
      ))}
      {error && !invalid && (
        <Notice tone="bad">
          <Message text={error.message} />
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

/** Returns the field that the server names, or the only text of a form that it refuses. */
function fieldOf({ location, status }: ApiError, fields: Field[]) {
  const name = location.replace(/^(body|path|query)\./, '').split(/[.[]/)[0];
  const isAboutInput = [400, 401, 409].includes(status);
  const texts = fields.filter((field) => field.type !== 'checkbox' && !field.isOptional);
  return fields.find((field) => field.name === name) ?? (isAboutInput && texts.length === 1 ? texts[0] : undefined);
}

function Input({ id, field, error }: { id: string; field: Field; error?: string | false }) {
  const { name, type, options, value } = field;
  const common = { id, name, 'aria-invalid': !!error, 'aria-describedby': `${id}-note` };
  const text = { ...common, defaultValue: value, required: !field.isOptional, autocapitalize: 'off' };
  const control = () => {
    if (type === 'checkbox') return <input {...common} type={type} defaultChecked={value} />;
    if (type === 'textarea') return <textarea {...text} rows="3" spellcheck="false" />;
    if (!options) return <input {...text} type={type} autocomplete="off" spellcheck="false" />;
    return (
      <select {...common}>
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
      <small id={`${id}-note`} class={error && 'error'}>
        {error ? <Message text={error} /> : field.hint}
      </small>
    </div>
  );
}

/** Opens a dialog. It closes when its action succeeds, unless the action has opened another one. */
export function openDialog(props: DialogProps) {
  dialog = { ...props, id: ++lastId };
  redraw();
}

export function closeDialog() {
  // Unlike a removal, this returns the focus to the button that has opened the dialog.
  document.querySelector('dialog')?.close();
  dialog = undefined;
  redraw();
}

/** Shows a secret that the server does not return again. */
export function showSecret(title: string, secret: string, command?: string) {
  const content = (
    <>
      <p>Copy it now. It is not shown again.</p>
      <pre class="secret">{secret}</pre>
      {command && <pre class="secret">{command}</pre>}
    </>
  );
  openDialog({ title, content });
}

export function showWarnings(title: string, warnings: string[] = []) {
  if (warnings.length > 0) openDialog({ title, content: warnings.map((text) => <p>{text}</p>) });
}

export const OpenDialog = () => dialog && <Dialog key={dialog.id} {...dialog} />;

function Dialog({ id, title, content, action, submit, ...form }: DialogProps & { id: number }) {
  const element = useRef<HTMLDialogElement | null>(null);
  useEffect(() => element.current?.showModal(), []);
  const close = () => dialog?.id === id && closeDialog();
  return (
    <dialog ref={element} aria-labelledby="dialog-title" onClose={close}>
      <h2 id="dialog-title">{title}</h2>
      {content}
      {action ? (
        <Form {...form} submit={submit ?? title} action={(values) => action(values).then(close)}>
          <Button onClick={close}>Cancel</Button>
        </Form>
      ) : (
        <Button onClick={close}>Close</Button>
      )}
    </dialog>
  );
}

/** Button that opens a dialog. `about` completes its name for screen readers. */
export const DialogButton = (props: { about?: string; kind?: string; dialog: () => DialogProps; children: string }) => (
  <Button
    kind={props.kind}
    label={props.about && `${props.children} ${props.about}`}
    onClick={() => openDialog({ submit: props.children, ...props.dialog() })}
  >
    {props.children}
  </Button>
);
