// Follows a restore from its preview, through the restart that accepting causes, to the working store.

import { useRef, useState } from "preact/hooks";
import { admin } from "../api/client";
import { REFRESH_MS } from "../cluster/load";
import { messageOf } from "../format";
import { useLoad } from "../hooks";
import { href } from "../router";
import { Card, Empty, Loaded, Notice, PageHeader, visibleName } from "../ui";
import { Report } from "./Report";

export function RestorePage() {
  // Each acceptance changes the key of `useLoad`, which discards the report from before it.
  const [accepted, setAccepted] = useState<string[]>([]);
  const restore = useLoad((signal) => admin("GET", "restore", { signal }), accepted, {
    intervalMs: REFRESH_MS,
  });
  const { data, error } = restore;
  const firstId = useRef<string | null>(null);
  if (data?.state === "preview") firstId.current ??= data.id ?? null;
  const isWaiting = data ? !["none", "preview"].includes(data.state) : accepted.length > 0;
  const progress =
    data?.state === "loading" && data.message
      ? messageOf(visibleName(data.message))
      : "The restore is being accepted, and the store restarts. This page updates automatically.";
  return (
    <>
      <PageHeader title="Restore" />
      {isWaiting ? (
        <div class="loading" role="status">
          <span class="spinner" />
          {progress}
          {Boolean(error) && <p class="hint">Last response: {messageOf(error)}</p>}
        </div>
      ) : (
        <Loaded resource={restore}>
          {(report) =>
            report.state === "preview" && report.id ? (
              <>
                {report.id !== firstId.current && (
                  <Notice tone="bad">
                    The preview has changed since you opened this page. Review it again.
                  </Notice>
                )}
                {/* The key clears the consents and closes the confirmation when the preview changes. */}
                <Report
                  key={report.id}
                  id={report.id}
                  report={report}
                  onAccepted={(id) => setAccepted([...accepted, id])}
                />
              </>
            ) : (
              <Outcome isAccepted={report.id === accepted.at(-1)} />
            )
          }
        </Loaded>
      )}
    </>
  );
}

/** A preview also ends without being accepted, when the store can serve its own metadata after all. */
function Outcome({ isAccepted }: { isAccepted: boolean }) {
  const overview = (
    <a class="button" href={href(["overview"])}>
      Go to the overview
    </a>
  );
  return (
    <Card>
      <div role="status">
        {isAccepted ? (
          <Empty icon="check" title="The store is restored" action={overview}>
            It accepts writes again. The overview shows any remaining steps.
          </Empty>
        ) : (
          <Empty icon="info" title="No restore is waiting to be accepted" action={overview} />
        )}
      </div>
    </Card>
  );
}
