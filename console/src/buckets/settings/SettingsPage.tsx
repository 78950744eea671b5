// Bucket settings. Each card loads independently, because a user may have permission for only some of them.

import { useContext, useState } from "preact/hooks";
import { s3 } from "../../api/client";
import { useAdminRights } from "../../api/session";
import { href, navigate } from "../../router";
import { Button, CanWrite, Card, Confirm, toast } from "../../ui";
import { DeleteDialog } from "../DeleteDialog";
import { BucketHeader } from "../Navigation";
import { hasStatus } from "../s3/errors";
import { BUCKET_TAGS } from "../Tags";
import { CORS } from "./Cors";
import { DocumentCard } from "./DocumentCard";
import { ENCRYPTION } from "./Encryption";
import { IncompleteUploads } from "./IncompleteUploads";
import { LIFECYCLE } from "./Lifecycle";
import { Policy } from "./Policy";
import { Protection } from "./Protection";
import { PUBLIC_ACCESS } from "./PublicAccess";
import { Quota } from "./Quota";
import { Rules } from "./Rules";
import { SettingCards } from "./SettingCard";
import { STORAGE_CLASS } from "./StorageClass";
import { WEBSITE } from "./Website";

export function SettingsPage({ bucket }: { bucket: string }) {
  const { canView } = useAdminRights();
  const canWrite = useContext(CanWrite);
  const [freed, setFreed] = useState(0);
  const onFreed = () => setFreed((count) => count + 1);
  return (
    <>
      <BucketHeader bucket={bucket} tab="settings" />
      <SettingCards>
        <div class="bucket-cards">
          <Protection bucket={bucket} />
          {canView && <Quota key={freed} bucket={bucket} />}
        </div>
        <div class="bucket-cards">
          <DocumentCard bucket={bucket} kind={PUBLIC_ACCESS} />
          <DocumentCard bucket={bucket} kind={ENCRYPTION} />
        </div>
        <DocumentCard bucket={bucket} kind={STORAGE_CLASS} />
        <Rules bucket={bucket} kind={LIFECYCLE} />
        <Policy bucket={bucket} />
        <Rules bucket={bucket} kind={CORS} />
        <div class="bucket-cards">
          <DocumentCard bucket={bucket} kind={WEBSITE} />
          <DocumentCard bucket={bucket} kind={BUCKET_TAGS} />
        </div>
        <IncompleteUploads bucket={bucket} onFreed={onFreed} />
      </SettingCards>
      {canWrite && <DeleteBucketCard bucket={bucket} onFreed={onFreed} />}
    </>
  );
}

function DeleteBucketCard({ bucket, onFreed }: { bucket: string; onFreed: () => void }) {
  const [dialog, setDialog] = useState<"empty" | "delete">();
  const close = () => setDialog(undefined);
  const remove = async () => {
    await s3("DELETE", { bucket }).catch((error) => {
      if (!hasStatus(error, 409) || error.code !== "BucketNotEmpty") throw error;
      throw new Error("The bucket is not empty. Delete all objects and their versions first.");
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
          confirmText={bucket}
          onSubmit={remove}
          onClose={close}
        >
          <p>
            The bucket's settings and incomplete uploads are also deleted, and its name becomes available to
            other users.
          </p>
        </Confirm>
      )}
    </Card>
  );
}
