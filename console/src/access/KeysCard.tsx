// Access keys: making, deactivating and deleting them.

import { useState } from "preact/hooks";
import { admin, iam } from "../api/client";
import { useSession } from "../api/session";
import { text } from "../api/xml";
import { formatDate } from "../format";
import { useAction, useLoad } from "../hooks";
import {
  Badge,
  Button,
  Card,
  type Column,
  Confirm,
  CopyButton,
  ErrorNotice,
  Loaded,
  Notice,
  Table,
} from "../ui";
import { type KeyPair, listStoreUsers } from "./admin";
import { type AccessKey, listKeys } from "./iam";
import { SecretDialog } from "./SecretDialog";

/** IAM's quota for a user. */
const MOST_KEYS = 2;
const NO_KEYS = <p class="muted">No keys: this user cannot sign in or make requests.</p>;
const COLUMNS: Column<AccessKey>[] = [
  { title: "Access key", cell: ({ id }) => <KeyId id={id} /> },
  {
    title: "State",
    cell: ({ active }) => (active ? <Badge tone="good">Active</Badge> : <Badge>Inactive</Badge>),
  },
  // Keys that the admin API made have no date, which IAM tells as 1970.
  { title: "Created", cell: ({ created }) => (Date.parse(created) ? formatDate(created) : "With the user") },
];

interface Ending {
  id: string;
  verb: "Delete" | "Deactivate";
}

/** The keys of a user of the caller's account; without `user`, the caller's own. */
export function KeysCard({ user }: { user?: string }) {
  const keys = useLoad(() => listKeys(user), [user]);
  const [made, setMade] = useState<KeyPair>();
  const [ending, setEnding] = useState<Ending>();
  const { busy, error, run } = useAction();
  const call = (action: string, id?: string, status?: string) =>
    iam(action, { UserName: user, AccessKeyId: id, Status: status }).finally(keys.reload);
  const create = async () => {
    const key = await call("CreateAccessKey");
    setMade({
      access_key: text(key, "AccessKey/AccessKeyId"),
      secret_key: text(key, "AccessKey/SecretAccessKey"),
    });
  };
  const end = ({ id, verb }: Ending) =>
    verb === "Delete" ? call("DeleteAccessKey", id) : call("UpdateAccessKey", id, "Inactive");
  const toggle = ({ id, active }: AccessKey) =>
    active ? setEnding({ id, verb: "Deactivate" }) : run(() => call("UpdateAccessKey", id, "Active"));
  const actions = (key: AccessKey) => (
    <>
      <Button small onClick={() => toggle(key)}>
        {key.active ? "Deactivate" : "Activate"}
      </Button>
      <Button small label={`Delete ${key.id}`} onClick={() => setEnding({ id: key.id, verb: "Delete" })}>
        Delete
      </Button>
    </>
  );
  return (
    <Card
      title="Access keys"
      description="Up to two. To rotate a key, create a second one, move the clients to it, then delete the first."
      actions={
        keys.data && (
          <Button small busy={busy} disabled={keys.data.length >= MOST_KEYS} onClick={() => run(create)}>
            Create key
          </Button>
        )
      }
    >
      <ErrorNotice error={error} />
      <Loaded resource={keys}>
        {(rows) => (
          <Table
            label="Access keys"
            rows={rows}
            rowKey={({ id }) => id}
            empty={NO_KEYS}
            columns={[...COLUMNS, { title: "Actions", kind: "actions", cell: actions }]}
          />
        )}
      </Loaded>
      {made && <SecretDialog keys={made} onClose={() => setMade(undefined)} />}
      {ending && <EndKey {...ending} onSubmit={() => end(ending)} onClose={() => setEnding(undefined)} />}
    </Card>
  );
}

/** The keys of a user whom the store's root cannot reach by IAM. They can only be deleted. */
export function StoreKeysCard({ user }: { user: string }) {
  const keys = useLoad(
    async () => (await listStoreUsers()).find(({ name }) => name === user)?.keys ?? [],
    [user],
  );
  const [ending, setEnding] = useState<string>();
  return (
    <Card title="Access keys">
      <Loaded resource={keys}>
        {(rows) => (
          <Table
            label="Access keys"
            rows={rows}
            rowKey={(id) => id}
            empty={NO_KEYS}
            columns={[
              { title: "Access key", cell: (id) => <KeyId id={id} /> },
              {
                title: "Actions",
                kind: "actions",
                cell: (id) => (
                  <Button small label={`Delete ${id}`} onClick={() => setEnding(id)}>
                    Delete
                  </Button>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      {ending && (
        <EndKey
          id={ending}
          verb="Delete"
          onSubmit={() => admin("DELETE", `keys/${encodeURIComponent(ending)}`).finally(keys.reload)}
          onClose={() => setEnding(undefined)}
        />
      )}
    </Card>
  );
}

function KeyId({ id }: { id: string }) {
  const session = useSession();
  return (
    <>
      <code>{id}</code> <CopyButton text={id} label={`Copy ${id}`} />{" "}
      {id === session.access_key && <Badge tone="info">Signed in</Badge>}
    </>
  );
}

function EndKey({ id, verb, ...dialog }: Ending & { onSubmit: () => unknown; onClose: () => void }) {
  const session = useSession();
  return (
    <Confirm title={`${verb} this key?`} action={verb} {...dialog}>
      <p>
        Clients and shared links that use <code>{id}</code> stop working{" "}
        {verb === "Delete" ? "for good" : "until it is activated again"}.
      </p>
      {id === session.access_key && (
        <Notice tone="warn">
          You are signed in with this key. You will need another one to sign in again.
        </Notice>
      )}
    </Confirm>
  );
}
