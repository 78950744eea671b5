// Labelled form controls. Each takes `value` and calls `onChange` on every edit.

import type { ComponentChildren, InputHTMLAttributes } from "preact";
import { useId } from "preact/hooks";

interface Props<T> {
  label: string;
  hint?: ComponentChildren;
  value: T;
  onChange: (value: T) => void;
  disabled?: boolean;
}

type InputProps = Pick<
  InputHTMLAttributes,
  | "placeholder"
  | "required"
  | "autofocus"
  | "autocomplete"
  | "name"
  | "min"
  | "max"
  | "step"
  | "maxLength"
  | "inputMode"
> & { type?: "text" | "password" | "number" | "search" | "url" | "date" | "datetime-local" };

// Disables browser text corrections, which would corrupt names and keys.
const VERBATIM = { autocomplete: "off", autocapitalize: "off", spellcheck: false } as const;

export function TextField({
  label,
  hint,
  onChange,
  type,
  suggestions,
  ...rest
}: Props<string> & InputProps & { suggestions?: string[] }) {
  return (
    <Field label={label} hint={hint}>
      {(ids) => (
        <>
          <input
            {...VERBATIM}
            {...ids}
            {...rest}
            // HTML does not allow `list` on a password field.
            {...(type === "password" ? { type } : { type, list: suggestions && `${ids.id}-list` })}
            onInput={(event) => onChange(event.currentTarget.value)}
          />
          {suggestions && (
            <datalist id={`${ids.id}-list`}>
              {[...new Set(suggestions)].map((value) => (
                <option key={value} value={value} />
              ))}
            </datalist>
          )}
        </>
      )}
    </Field>
  );
}

/** While `problem` is set, the browser blocks form submission and shows it as the validation message. */
export function TextArea({
  problem = "",
  label,
  hint,
  onChange,
  ...rest
}: Props<string> & { problem?: string; rows?: number; placeholder?: string; readOnly?: boolean }) {
  return (
    <Field label={label} hint={hint}>
      {(ids) => (
        <textarea
          ref={(area) => area?.setCustomValidity(problem)}
          {...VERBATIM}
          {...ids}
          {...rest}
          onInput={(event) => onChange(event.currentTarget.value)}
        />
      )}
    </Field>
  );
}

/** `options` are [value, label] pairs. */
export function SelectField<T extends string>({
  label,
  hint,
  onChange,
  options,
  ...rest
}: Props<T> & { options: readonly (readonly [T, string])[]; required?: boolean }) {
  return (
    <Field label={label} hint={hint}>
      {(ids) => (
        <select {...ids} {...rest} onChange={(event) => onChange(event.currentTarget.value as T)}>
          {options.map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

export function Checkbox({ label, hint, value, onChange, disabled }: Props<boolean>) {
  return (
    <Field label={label} hint={hint} layout="checkbox">
      {(ids) => (
        <input
          type="checkbox"
          {...ids}
          checked={value}
          disabled={disabled}
          onChange={(event) => onChange(event.currentTarget.checked)}
        />
      )}
    </Field>
  );
}

export function SearchField({ label, value, onChange }: Props<string>) {
  return (
    <input
      {...VERBATIM}
      type="search"
      aria-label={label}
      placeholder={label}
      value={value}
      onInput={(event) => onChange(event.currentTarget.value)}
    />
  );
}

function Field(props: {
  label: string;
  hint: ComponentChildren;
  layout?: "checkbox";
  children: (ids: { id: string; "aria-describedby"?: string }) => ComponentChildren;
}) {
  const id = useId();
  const hintId = props.hint ? `${id}-hint` : undefined;
  return (
    <div class={props.layout ?? "field"}>
      <label for={id}>{props.label}</label>
      {props.children({ id, "aria-describedby": hintId })}
      {hintId && (
        <p id={hintId} class="hint">
          {props.hint}
        </p>
      )}
    </div>
  );
}
