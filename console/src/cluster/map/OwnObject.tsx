// The map page for users without admin rights. It shows how their own objects are stored, but not on which vendors.

import { admin } from "../../api/client";
import { formatBytes } from "../../format";
import { useLoad } from "../../hooks";
import { Card, Empty, Loaded, Notice, Table } from "../../ui";
import type { ObjectName } from "../types";
import { ObjectTitle } from "./ObjectCard";

/** Versions are listed newest first, so a listing that starts after this ID begins with the key's newest version. */
const BEFORE_ALL_VERSIONS = "f".repeat(32);

export function OwnObject({ name }: { name?: ObjectName }) {
  return (
    <>
      <Notice>
        Only operators can see vendors and the copies on them. You can look up how the objects that you
        uploaded are stored.
      </Notice>
      {name && <Versions name={name} />}
    </>
  );
}

function Versions({ name }: { name: ObjectName }) {
  const { bucket, key, version } = name;
  const after = `${bucket}/${BEFORE_ALL_VERSIONS}/${key}`;
  const page = useLoad((signal) => admin("GET", "fat/user", { query: { after }, signal }), [after]);
  return (
    <Card title={<ObjectTitle name={name} />}>
      <Loaded resource={page}>
        {({ objects }) => (
          <Table
            label="Versions that you uploaded"
            rows={objects.filter(
              (it) => it.bucket === bucket && it.key === key && (!version || it.version === version),
            )}
            rowKey={(it) => it.version ?? ""}
            empty={<Empty icon="lock" title="Not found among the objects that you uploaded" />}
            columns={[
              {
                title: "Version",
                cell: (it) => (it.version === "null" ? "Unversioned" : <code>{it.version}</code>),
              },
              { title: "Class", cell: (it) => it.class },
              { title: "Storage", cell: (it) => describeStorage(it.place) },
              { title: "Size", kind: "number", cell: (it) => formatBytes(it.length) },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function describeStorage(place: string): string {
  if (place === "empty") return "None (empty object)";
  if (place === "inline") return "Inline on the metadata nodes";
  return /^\d+ chunks?$/.test(place) ? `${place} on vendors` : "Multiple parts";
}
