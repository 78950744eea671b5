// The routes under #/buckets.

import "./buckets.css";
import { useRoute } from "../router";
import { BucketList } from "./BucketList";
import { FolderPage } from "./browse/FolderPage";
import { SearchPage } from "./browse/SearchPage";
import { DeliveryPage } from "./delivery/DeliveryPage";
import { ObjectPage } from "./object/ObjectPage";
import { folderOf, objectHref } from "./paths";
import { SettingsPage } from "./settings/SettingsPage";

export { UploadTray } from "./upload/UploadTray";

export function BucketsPage() {
  const { path, query } = useRoute();
  const [, bucket, part] = path;
  if (!bucket) return <BucketList />;
  if (part === "settings") return <SettingsPage key={bucket} bucket={bucket} />;
  if (part === "delivery") return <DeliveryPage key={bucket} bucket={bucket} />;
  const key = query.get("key");
  if (key) {
    const versionId = query.get("version") || undefined;
    return <ObjectPage key={objectHref(bucket, key, versionId)} object={{ bucket, key, versionId }} />;
  }
  const prefix = query.get("prefix") ?? "";
  const folder = folderOf(prefix);
  if (part === "find")
    return (
      <SearchPage
        key={`${bucket}/${folder}`}
        bucket={bucket}
        folder={folder}
        text={query.get("text") ?? ""}
      />
    );
  const search = prefix.slice(folder.length) + (query.get("search") ?? "");
  return (
    <FolderPage
      key={`${bucket}/${folder}`}
      view={{ bucket, folder, search, deleted: query.has("deleted") }}
    />
  );
}
