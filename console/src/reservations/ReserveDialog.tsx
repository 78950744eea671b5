import { useState } from "preact/hooks";
import { admin } from "../api/client";
import { useAdminRights, useSession } from "../api/session";
import { messageOf, parseBytes } from "../format";
import { useLoad } from "../hooks";
import { PRICE_HINT, parsePrice, withDecimalPrices } from "../price";
import { ErrorNotice, FormDialog, SelectField, TextField, toast, visibleName } from "../ui";
import { reserve } from "./api";

export const TTL_HINT = "For example, 12h or 7d. The maximum is 366d.";

export function ReserveDialog({ onCreated, onClose }: { onCreated: () => void; onClose: () => void }) {
  const { canChange } = useAdminRights();
  const { user } = useSession();
  const [draft, setDraft] = useState({ size: "", ttl: "7d", class: "STANDARD", price: "", user: "" });
  const field = (name: keyof typeof draft) => ({
    value: draft[name],
    onChange: (value: string) => setDraft({ ...draft, [name]: value }),
  });
  const choices = useLoad(async () => (canChange ? Promise.all([names("classes"), names("users")]) : []), []);
  const [classes = [], users = []] = choices.data ?? [];
  const submit = async () => {
    await reserve({
      bytes: parseBytes(draft.size),
      ttl: draft.ttl.trim(),
      class: draft.class.trim(),
      max_price: parsePrice(draft.price),
      user: draft.user || (canChange ? user : ""),
    }).catch((error) => {
      throw new Error(withDecimalPrices(messageOf(error)));
    });
    toast("Space reserved.");
    onCreated();
  };
  return (
    <FormDialog title="Reserve space" action="Reserve" onSubmit={submit} onClose={onClose}>
      <div class="grid">
        <TextField
          label="Size"
          hint="For example, 200 GiB. This is the size before replication."
          required
          {...field("size")}
        />
        <TextField label="Duration" hint={TTL_HINT} required {...field("ttl")} />
        {canChange ? (
          <SelectField label="Class" options={classes} {...field("class")} />
        ) : (
          <TextField label="Class" required {...field("class")} />
        )}
        <TextField label="Maximum price" hint={PRICE_HINT} placeholder="Any" {...field("price")} />
      </div>
      {canChange && <SelectField label="Owner" options={[["", user], ...users]} {...field("user")} />}
      <ErrorNotice error={choices.error} retry={choices.reload} />
    </FormDialog>
  );
}

async function names(list: "classes" | "users"): Promise<[string, string][]> {
  return (await admin("GET", list)).map(({ name }) => [name, visibleName(name)]);
}
