// Lists the IAM users or groups of the signed-in user's account.

import { useState } from "preact/hooks";
import { iam } from "../api/client";
import { useLoad } from "../hooks";
import { navigate } from "../router";
import { FormDialog, TextField } from "../ui";
import { type Identity, listGroups, listUsers, NAME_HINT, nameParameter } from "./iam";
import { ListPage } from "./ListPage";
import { IdentityLink, identityHref } from "./links";

export function IdentitiesPage({ kind }: { kind: "User" | "Group" }) {
  const names = useLoad(() => (kind === "User" ? listUsers() : listGroups()), [kind]);
  const [draft, setDraft] = useState<string>();
  return (
    <>
      <ListPage
        list={kind === "User" ? "users" : "groups"}
        resource={names}
        searchText={(name) => name}
        onCreate={() => setDraft("")}
        columns={[{ title: "Name", cell: (name) => <IdentityLink kind={kind} name={name} /> }]}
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

async function create(identity: Identity): Promise<void> {
  await iam(`Create${identity.kind}`, nameParameter(identity));
  navigate(identityHref(identity));
}
