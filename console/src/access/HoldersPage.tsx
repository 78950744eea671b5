// The users or the groups of the caller's account, as IAM lists them.

import { useState } from "preact/hooks";
import { iam } from "../api/client";
import { useLoad } from "../hooks";
import { navigate } from "../router";
import { FormDialog, TextField } from "../ui";
import { type Holder, listGroups, listUsers, NAME_HINT, named } from "./iam";
import { ListPage } from "./ListPage";
import { HolderLink, holderHref } from "./links";

export function HoldersPage({ kind }: { kind: "User" | "Group" }) {
  const names = useLoad(() => (kind === "User" ? listUsers() : listGroups()), [kind]);
  const [draft, setDraft] = useState<string>();
  return (
    <>
      <ListPage
        list={kind === "User" ? "users" : "groups"}
        resource={names}
        words={(name) => name}
        onCreate={() => setDraft("")}
        columns={[{ title: "Name", cell: (name) => <HolderLink kind={kind} name={name} /> }]}
      />
      {draft !== undefined && (
        <FormDialog
          title={`Create ${kind.toLowerCase()}`}
          action="Create"
          onSubmit={() => create({ kind, name: draft.trim() })}
          onClose={() => setDraft(undefined)}
        >
          <TextField label="Name" hint={NAME_HINT} required value={draft} onChange={setDraft} />
        </FormDialog>
      )}
    </>
  );
}

async function create(holder: Holder): Promise<void> {
  await iam(`Create${holder.kind}`, named(holder));
  navigate(holderHref(holder));
}
