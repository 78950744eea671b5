// What the signed-in user needs to connect a client, and that user's keys.

import { useSession } from "../api/session";
import { Card, CopyButton, Facts, Notice, PageHeader } from "../ui";
import { KeysCard } from "./KeysCard";
import { listHref } from "./links";

export function OwnKeysPage() {
  const session = useSession();
  const copyable = (text: string, what: string) => (
    <>
      <code>{text}</code> <CopyButton text={text} label={`Copy ${what}`} />
    </>
  );
  return (
    <>
      <PageHeader title="My keys" description="What an S3 client needs to act as you." />
      <Card title="Connection">
        <Facts
          facts={{
            Endpoint: copyable(session.s3_url, "endpoint"),
            Region: copyable(session.region, "region"),
            "Access key": copyable(session.access_key, "access key"),
          }}
        />
      </Card>
      {session.root ? (
        <Notice>
          The root keys are a setting of the gateways, and cannot be changed here. For daily work,{" "}
          <a href={listHref("users")}>create a user</a>.
        </Notice>
      ) : (
        <KeysCard />
      )}
    </>
  );
}
