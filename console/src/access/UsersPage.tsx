// Operators see the users of all accounts. Other users see only those of their own account.

import { useState } from "preact/hooks";
import { useAdminRights } from "../api/session";
import { useLoad } from "../hooks";
import { type Column, FormDialog, TextField } from "../ui";
import {
  ADMIN_RIGHTS,
  BASE_ACCESS,
  type BaseAccess,
  createStoreUser,
  isAccountRoot,
  type KeyPair,
  listStoreUsers,
  type StoreUser,
} from "./admin";
import { BaseAccessFields } from "./BaseAccess";
import { IdentitiesPage } from "./IdentitiesPage";
import { ListPage } from "./ListPage";
import { IdentityLink } from "./links";
import { SecretDialog } from "./SecretDialog";

const COLUMNS: Column<StoreUser>[] = [
  { title: "Name", cell: ({ name }) => <IdentityLink kind="User" name={name} /> },
  {
    title: "Base access",
    cell: ({ name, policy }) => (isAccountRoot(name) ? "Full access to its account" : BASE_ACCESS[policy]),
  },
  { title: "Admin rights", cell: ({ admin }) => ADMIN_RIGHTS[admin] },
  { title: "Access keys", cell: ({ keys }) => (keys.length ? <code>{keys.join(", ")}</code> : "None") },
];

export function UsersPage() {
  return useAdminRights().canView ? <StoreUsersPage /> : <IdentitiesPage kind="User" />;
}

function StoreUsersPage() {
  const users = useLoad(listStoreUsers, []);
  const [draft, setDraft] = useState<{ name: string; access?: BaseAccess }>();
  const [keys, setKeys] = useState<KeyPair>();
  return (
    <>
      <ListPage
        list="users"
        resource={users}
        columns={COLUMNS}
        searchText={(user) => [user.name, ...user.keys].join("\n")}
        onCreate={() => setDraft({ name: "" })}
      />
      {draft && (
        <FormDialog
          title="Create user"
          action="Create"
          wide={draft.access?.kind === "document"}
          onClose={() => setDraft(undefined)}
          onSubmit={async () => {
            if (!draft.access) throw new Error("Choose the user's base access.");
            await createStoreUser(draft.name.trim(), draft.access).then(setKeys).finally(users.reload);
          }}
        >
          <TextField
            label="Name"
            required
            value={draft.name}
            onChange={(name) => setDraft({ ...draft, name })}
          />
          <BaseAccessFields value={draft.access} onChange={(access) => setDraft({ ...draft, access })} />
        </FormDialog>
      )}
      {keys && !draft && <SecretDialog keys={keys} onClose={() => setKeys(undefined)} />}
    </>
  );
}
