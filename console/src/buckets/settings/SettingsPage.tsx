// The settings of a bucket. Each card loads by itself, since a user may be allowed some and not others.

import { useState } from "preact/hooks";
import { s3 } from "../../api/client";
import { useSession } from "../../api/session";
import { href, navigate } from "../../router";
import { Button, Card, Confirm, toast } from "../../ui";
import { DeleteDialog } from "../DeleteDialog";
import { BucketHeader } from "../Navigation";
import { hasStatus } from "../s3/errors";
import { CORS } from "./Cors";
import { LIFECYCLE } from "./Lifecycle";
import { Policy } from "./Policy";
import { Protection } from "./Protection";
import { Quota } from "./Quota";
import { Rules } from "./Rules";
import { SettingCards } from "./SettingCard";
import { Unfinished } from "./Unfinished";

export function SettingsPage({ bucket }: { bucket: string }) {
  const { root } = useSession();
  const [freed, setFreed] = useState(0);
  const onFreed = () => setFreed((count) => count + 1);
  return (
    <>
      <BucketHeader bucket={bucket} tab="settings" />
      <SettingCards>
        <div class="bucket-cards">
          <Protection bucket={bucket} />
          {root && <Quota key={freed} bucket={bucket} />}
        </div>
        <Rules bucket={bucket} kind={LIFECYCLE} />
        <Policy bucket={bucket} />
        <Rules bucket={bucket} kind={CORS} />
        <Unfinished bucket={bucket} onFreed={onFreed} />
      </SettingCards>
      <Removal bucket={bucket} onFreed={onFreed} />
    </>
  );
}

function Removal({ bucket, onFreed }: { bucket: string; onFreed: () => void }) {
  const [dialog, setDialog] = useState<"empty" | "delete">();
  const close = () => setDialog(undefined);
  const remove = async () => {
    await s3("DELETE", { bucket }).catch((error) => {
      if (!hasStatus(error, 409) || error.code !== "BucketNotEmpty") throw error;
      throw new Error("The bucket still holds objects or old versions. Empty it first, with all versions.");
    });
    toast(`The bucket ${bucket} was deleted.`);
    navigate(href(["buckets"]));
  };
  const actions = (
    <>
      <Button small onClick={() => setDialog("empty")}>
        Empty bucket
      </Button>
      <Button small icon="trash" onClick={() => setDialog("delete")}>
        Delete bucket
      </Button>
    </>
  );
  return (
    <Card title="Empty or delete" description="Only an empty bucket can be deleted." actions={actions}>
      {dialog === "empty" && (
        <DeleteDialog
          bucket={bucket}
          targets={[{ kind: "folder", key: "", bytes: 0 }]}
          onChanged={onFreed}
          onClose={close}
        />
      )}
      {dialog === "delete" && (
        <Confirm
          title={`Delete the bucket ${bucket}`}
          action="Delete"
          typed={bucket}
          onSubmit={remove}
          onClose={close}
        >
          <p>Its settings and unfinished uploads go with it, and anybody may take its name.</p>
        </Confirm>
      )}
    </Card>
  );
}
