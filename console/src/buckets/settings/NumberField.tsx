// An integer field that can be left empty.

import type { ComponentProps } from "preact";
import { TextField } from "../../ui";

export function NumberField(props: ComponentProps<typeof TextField>) {
  return <TextField type="number" inputMode="numeric" min={1} step={1} {...props} />;
}
