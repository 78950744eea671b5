// Shows a new secret key, which cannot be retrieved later.

import { useSession } from "../api/session";
import { Button, CopyBlock, Dialog, KeyValueList, Notice } from "../ui";
import type { KeyPair } from "./admin";

/** Only the button closes this dialog, because an accidental Escape would lose the secret key. */
export function SecretDialog({ keys, onClose }: { keys: KeyPair; onClose: () => void }) {
  const { s3_url, region } = useSession();
  const variables = {
    AWS_ACCESS_KEY_ID: keys.access_key,
    AWS_SECRET_ACCESS_KEY: keys.secret_key,
    AWS_ENDPOINT_URL: s3_url,
    // Some SDKs read only AWS_REGION, and others only AWS_DEFAULT_REGION.
    AWS_REGION: region,
    AWS_DEFAULT_REGION: region,
  };
  const commands = Object.entries(variables).map(
    ([name, value]) => `export ${name}='${value.replaceAll("'", "'\\''")}'`,
  );
  return (
    <Dialog title="Save the new keys" locked onClose={onClose}>
      <Notice tone="warn">This is the only time that you can view the secret key.</Notice>
      <KeyValueList
        items={{
          "Access key": <CopyBlock text={keys.access_key} label="Copy access key" />,
          "Secret key": <CopyBlock text={keys.secret_key} label="Copy secret key" />,
        }}
      />
      <details>
        <summary>Environment variables for the AWS CLI and SDKs</summary>
        <CopyBlock text={commands.join("\n")} label="Copy commands" />
        <p class="hint">
          AWS CLI versions before 2.13 and 1.29 ignore the endpoint variable. With those, add{" "}
          <code>--endpoint-url "$AWS_ENDPOINT_URL"</code> to each command.
        </p>
      </details>
      <footer>
        <Button kind="primary" onClick={onClose}>
          I have saved them
        </Button>
      </footer>
    </Dialog>
  );
}
