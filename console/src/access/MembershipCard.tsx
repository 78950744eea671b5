// Shows a user's groups or a group's members.

import { useState } from "preact/hooks";
import { iam } from "../api/client";
import { useLoad } from "../hooks";
import { Button, Card, Confirm, Loaded, Name, Table, visibleName } from "../ui";
import { listGroups, listUsers, nameParameter } from "./iam";
import { IdentityLink } from "./links";
import { SelectDialog } from "./SelectDialog";

const VIEWS = {
  User: { title: "Groups", other: "Group", list: listGroups, add: "Add to group", none: "No groups." },
  Group: { title: "Members", other: "User", list: listUsers, add: "Add member", none: "No members." },
} as const;

export function MembershipCard(identity: { kind: "User" | "Group"; name: string }) {
  const { title, other, list, add, none } = VIEWS[identity.kind];
  const names = useLoad(() => list(identity.name), [identity.name]);
  const [adding, setAdding] = useState(false);
  const [removing, setRemoving] = useState<string>();
  const change = (action: string, name: string) =>
    iam(action, { ...nameParameter(identity), ...nameParameter({ kind: other, name }) }).finally(
      names.reload,
    );
  return (
    <Card
      title={title}
      actions={
        names.data && (
          <Button small onClick={() => setAdding(true)}>
            {add}
          </Button>
        )
      }
    >
      <Loaded resource={names}>
        {(rows) => (
          <Table
            label={title}
            rows={rows}
            rowKey={(name) => name}
            empty={<p class="muted">{none}</p>}
            columns={[
              { title: "Name", cell: (name) => <IdentityLink kind={other} name={name} /> },
              {
                title: "Actions",
                kind: "actions",
                cell: (name) => (
                  <Button small label={`Remove ${visibleName(name)}`} onClick={() => setRemoving(name)}>
                    Remove
                  </Button>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      {adding && (
        <SelectDialog
          title={add}
          label={other}
          action="Add"
          onChoose={(name) => change("AddUserToGroup", name)}
          onClose={() => setAdding(false)}
          load={async () =>
            (await list())
              .filter((name) => !names.data?.includes(name))
              .map((name) => [name, visibleName(name)])
          }
        />
      )}
      {removing && (
        <Confirm
          title={
            <>
              Remove <Name value={removing} />?
            </>
          }
          action="Remove"
          onSubmit={() => change("RemoveUserFromGroup", removing)}
          onClose={() => setRemoving(undefined)}
        >
          <p>The user is removed from the group and is no longer subject to its policies.</p>
        </Confirm>
      )}
    </Card>
  );
}
