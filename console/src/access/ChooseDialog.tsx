// Choosing one user, group or policy out of those that there are.

import { useState } from "preact/hooks";
import { useLoad } from "../hooks";
import { ErrorNotice, FormDialog, SelectField } from "../ui";

interface Props {
  title: string;
  label: string;
  action: string;
  /** Pairs of value and text. */
  load: () => Promise<[string, string][]>;
  onChoose: (value: string) => Promise<unknown>;
  onClose: () => void;
}

export function ChooseDialog({ label, load, onChoose, ...dialog }: Props) {
  const { data, error, reload } = useLoad(load, []);
  const [value, setValue] = useState("");
  return (
    <FormDialog {...dialog} disabled={!value} onSubmit={() => onChoose(value)}>
      <SelectField
        label={label}
        value={value}
        onChange={setValue}
        options={[["", data || error ? "Choose…" : "Loading…"], ...(data ?? [])]}
        hint={data?.length === 0 && `There is no ${label.toLowerCase()} left to choose. Create one first.`}
      />
      <ErrorNotice error={error} retry={reload} />
    </FormDialog>
  );
}
