// Shows an object's metadata.

import { formatBytes, formatDate, plural } from "../../format";
import { href } from "../../router";
import { Card, CopyButton, Icon, KeyValueList, Name } from "../../ui";
import { KeyPart } from "../Navigation";
import type { ObjectName } from "../s3/objects";
import { VersionId } from "./VersionId";

export function Details({ object, headers }: { object: ObjectName; headers: Headers }) {
  const { bucket, key, versionId } = object;
  const header = (name: string) => (headers.has(name) ? <Name value={headers.get(name) ?? ""} /> : undefined);
  const withPrefix = (prefix: string) =>
    [...headers].flatMap(([name, value]): Pair[] =>
      name.startsWith(prefix) ? [[name.slice(prefix.length), decodeWords(value)]] : [],
    );
  const bytes = Number(headers.get("content-length"));
  const checksum = withPrefix("x-amz-checksum-").find(([name]) => name !== "type");
  const metadata = withPrefix("x-amz-meta-");
  const expires = /expiry-date="([^"]+)"/.exec(headers.get("x-amz-expiration") ?? "")?.[1];
  const items = {
    Key: (
      <>
        <KeyPart value={key} /> <CopyButton text={key} label="Copy key" />
      </>
    ),
    Size: (
      <>
        {formatBytes(bytes)} {bytes >= 1024 && <span class="muted">({plural(bytes, "byte")})</span>}
      </>
    ),
    Modified: formatDate(headers.get("last-modified") ?? "", { seconds: true }),
    Type: header("content-type"),
    "Content encoding": header("content-encoding"),
    "Cache control": header("x-ullage-cache-control"),
    "Storage class": header("x-amz-storage-class") ?? "STANDARD",
    Encryption:
      header("x-amz-server-side-encryption-aws-kms-key-id") ?? header("x-amz-server-side-encryption"),
    Version: headers.has("x-amz-version-id") ? <VersionId id={headers.get("x-amz-version-id")} /> : undefined,
    ETag: <code>{headers.get("etag")?.replaceAll('"', "")}</code>,
    Checksum: checksum && (
      <>
        {checksum[0].toUpperCase()} <code>{checksum[1]}</code>
      </>
    ),
    Expires: expires && formatDate(expires),
    Replication: header("x-amz-replication-status"),
    Metadata: metadata.length ? <Pairs pairs={metadata} /> : undefined,
  };
  const map = (
    <a class="button small" href={href(["map"], { bucket, key, version: versionId })}>
      <Icon name="map" />
      Show on the map
    </a>
  );
  return (
    <Card title="Details" actions={map}>
      <KeyValueList items={items} />
    </Card>
  );
}

type Pair = [name: string, value: string];

function Pairs({ pairs }: { pairs: Pair[] }) {
  return (
    <>
      {pairs.map(([name, value]) => (
        <p key={name}>
          <Name value={name} />: <Name value={value} />
        </p>
      ))}
    </>
  );
}

/** Decodes RFC 2047 encoded words, which S3 uses for non-ASCII metadata. */
function decodeWords(value: string): string {
  return value.replace(
    /=\?UTF-8\?B\?((?:[a-z\d+/]{4})*(?:[a-z\d+/]{2}==|[a-z\d+/]{3}=)?)\?=(?: (?==\?))?/gi,
    (_, base64) => new TextDecoder().decode(Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0))),
  );
}
