// The key-encryption key. The console cannot rotate it, because the new key must be added to a file on each gateway.

import { admin } from "../api/client";
import { formatCount, plural } from "../format";
import { useLoad } from "../hooks";
import { Card, KeyValueList, Loaded, Name, Notice } from "../ui";

const REFRESH_MS = 5000;
const ROTATIONS: Record<string, string> = {
  none: "Never rotated",
  waiting: "Waiting for the gateways to switch to the new key",
  rewrapping: "Rewrapping data keys",
  done: "Complete",
};

export function KekCard() {
  const status = useLoad((signal) => admin("GET", "kek", { signal }), [], { intervalMs: REFRESH_MS });
  return (
    <Card
      title="Key-encryption key"
      description="This key protects all other keys. Keep a copy of its file, because no object can be read without it."
    >
      <Loaded resource={status}>
        {({ kek, rotation, keys_rewrapped, keys_damaged, gateways }) => (
          <>
            {keys_damaged > 0 && (
              <Notice tone="bad">
                The rotation could not unwrap {plural(keys_damaged, "data key")}. Check the gateway's log.
              </Notice>
            )}
            <KeyValueList
              items={{
                "Key ID": <code>{kek}</code>,
                Rotation: ROTATIONS[rotation] ?? rotation,
                "Keys rewrapped": rotation === "none" ? undefined : formatCount(keys_rewrapped),
                Gateways: gateways.map(({ name, next_kek }, index) => (
                  <p key={index}>
                    <Name value={name} />
                    {next_kek && ` (has loaded the new key ${next_kek})`}
                  </p>
                )),
              }}
            />
          </>
        )}
      </Loaded>
      <p class="hint">
        To rotate it, add a new key to every gateway's <code>kek_file</code>, restart the gateways, and run{" "}
        <code>ullage admin kek rotate</code>.
      </p>
    </Card>
  );
}
