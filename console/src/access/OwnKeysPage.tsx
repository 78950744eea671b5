// Connection details and access keys of the signed-in user.

import { useSession } from "../api/session";
import { Card, CopyButton, KeyValueList, Notice, PageHeader } from "../ui";
import { KeysCard } from "./KeysCard";
import { listHref } from "./links";

export function OwnKeysPage() {
  const session = useSession();
  const copyable = (text: string, label: string) => (
    <>
      <code>{text}</code> <CopyButton text={text} label={`Copy ${label}`} />
    </>
  );
  return (
    <>
      <PageHeader title="My keys" description="Connection details and credentials for your S3 clients." />
      <Card title="Connection">
        <KeyValueList
          items={{
            Endpoint: copyable(session.s3_url, "endpoint"),
            Region: copyable(session.region, "region"),
            "Access key": copyable(session.access_key, "access key"),
          }}
        />
      </Card>
      {session.root ? (
        <Notice>
          The root keys are set in the gateway configuration and cannot be changed here. For daily work,{" "}
          <a href={listHref("users")}>create a user</a>.
        </Notice>
      ) : (
        <KeysCard />
      )}
    </>
  );
}
