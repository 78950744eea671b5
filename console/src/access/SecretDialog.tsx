// The one time that a new secret key is shown.

import { useSession } from "../api/session";
import { Button, CopyBlock, Dialog, Facts, Notice } from "../ui";
import type { KeyPair } from "./admin";

/** Only its button closes it: a stray Escape would lose the secret. */
export function SecretDialog({ keys, onClose }: { keys: KeyPair; onClose: () => void }) {
  const { s3_url, region } = useSession();
  const variables = {
    AWS_ACCESS_KEY_ID: keys.access_key,
    AWS_SECRET_ACCESS_KEY: keys.secret_key,
    AWS_ENDPOINT_URL: s3_url,
    AWS_DEFAULT_REGION: region,
  };
  const commands = Object.entries(variables).map(
    ([name, value]) => `export ${name}='${value.replaceAll("'", "'\\''")}'`,
  );
  return (
    <Dialog title="Save the new keys" locked onClose={onClose}>
      <Notice tone="warn">The secret key is shown only this once.</Notice>
      <Facts
        facts={{
          "Access key": <CopyBlock text={keys.access_key} label="Copy access key" />,
          "Secret key": <CopyBlock text={keys.secret_key} label="Copy secret key" />,
        }}
      />
      <details>
        <summary>For the AWS CLI and SDKs</summary>
        <CopyBlock text={commands.join("\n")} label="Copy commands" />
      </details>
      <footer>
        <Button kind="primary" onClick={onClose}>
          I have saved them
        </Button>
      </footer>
    </Dialog>
  );
}
