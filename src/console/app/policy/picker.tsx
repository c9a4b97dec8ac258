// Field of a form for a list of names, with suggestions.

import { X } from 'lucide-preact';
import { useRef, useState } from 'preact/hooks';
import type { Field } from '../form';
import { Button } from '../ui';
import type { Name } from './names';

/** Returns a field whose value `picked` reads. */
export const listField = (field: Field, first: string[], names: Name[]): Field => ({
  ...field,
  control: (attributes) => <Picker {...attributes} first={first} names={names} isRequired={!field.isOptional} />,
});

export const picked = (value: string): string[] => JSON.parse(value);

function Picker(props: { id: string; name: string; first: string[]; names: Name[]; isRequired: boolean }) {
  const { name, first, names, isRequired, ...attributes } = props;
  const input = useRef<HTMLInputElement>(null);
  const [chosen, setChosen] = useState(first);
  const [typed, setTyped] = useState('');
  const including = (text: string) =>
    [...new Set([...chosen, ...text.split(',').map((part) => part.trim())])].filter(Boolean);
  const add = (text: string) => (setChosen(including(text)), setTyped(''), (input.current!.value = ''));
  const drop = (value: string) => (setChosen(chosen.filter((other) => other !== value)), input.current!.focus());

  function onInput({ inputType }: InputEvent) {
    const text = input.current!.value;
    const isSuggestion = !inputType || inputType === 'insertReplacementText';
    if (isSuggestion || text.includes(',')) add(text);
    else setTyped(text);
  }

  function onKeyDown(event: KeyboardEvent) {
    if (event.key === 'Enter' && typed) (add(typed), event.preventDefault());
  }

  return (
    <div class="name-picker">
      <input
        {...attributes}
        ref={input}
        list={`${props.id}-names`}
        required={isRequired && chosen.length === 0}
        autocapitalize="off"
        autocomplete="off"
        spellcheck={false}
        onInput={onInput}
        onKeyDown={onKeyDown}
      />
      {chosen.map((value) => (
        <span key={value} class="chip">
          {value}
          <Button kind="ghost" icon={X} label={`Remove ${value}`} onClick={() => drop(value)} />
        </span>
      ))}
      <input type="hidden" name={name} value={JSON.stringify(including(typed))} />
      <datalist id={`${props.id}-names`}>
        {names.map(({ label, detail }) => !chosen.includes(label) && <option value={label}>{detail}</option>)}
      </datalist>
    </div>
  );
}
