import { useState } from "preact/hooks";
import { admin } from "../api/client";
import { REFRESH_MS } from "../cluster/load";
import { useLoad } from "../hooks";
import { href, useRoute } from "../router";
import { Notice } from "../ui";

/** Warns that the store is a preview. It checks on each navigation, and polls only during a preview. */
export function RestoreBanner() {
  const { path } = useRoute();
  const [isPreview, setIsPreview] = useState(false);
  // After an error, the last known state remains. The page's own requests report an outage.
  useLoad(
    async (signal) => {
      const { state } = await admin("GET", "restore", { signal });
      // Any store is `loading` while its metadata service starts.
      if (state !== "loading") setIsPreview(state !== "none");
    },
    [href(path)],
    { intervalMs: isPreview ? REFRESH_MS : undefined },
  );
  if (!isPreview) return null;
  return (
    <Notice tone="bad">
      <strong>This store is the read-only preview of a restore.</strong> You can browse and download, but it
      rejects all writes and all other users until you accept it.{" "}
      <a href={href(["restore"])}>Review the restore</a>
    </Notice>
  );
}
