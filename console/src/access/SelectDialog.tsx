// A dialog for selecting an existing user, group or policy.

import { useState } from "preact/hooks";
import { useLoad } from "../hooks";
import { ErrorNotice, FormDialog, SelectField } from "../ui";

interface Props {
  title: string;
  label: string;
  action: string;
  /** Returns the options as [value, label] pairs. */
  load: () => Promise<[string, string][]>;
  onChoose: (value: string) => Promise<unknown>;
  onClose: () => void;
}

export function SelectDialog({ label, load, onChoose, ...dialog }: Props) {
  const { data, error, reload } = useLoad(load, []);
  const [value, setValue] = useState("");
  return (
    <FormDialog {...dialog} disabled={!value} onSubmit={() => onChoose(value)}>
      <SelectField
        label={label}
        value={value}
        onChange={setValue}
        options={[["", data || error ? "Choose…" : "Loading…"], ...(data ?? [])]}
        hint={data?.length === 0 && `No ${label.toLowerCase()} is available. Create one first.`}
      />
      <ErrorNotice error={error} retry={reload} />
    </FormDialog>
  );
}
