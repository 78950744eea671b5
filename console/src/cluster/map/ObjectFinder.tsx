// The field in which an object is named, with suggestions of buckets, folders and keys.

import { useId, useState } from "preact/hooks";
import { s3Xml } from "../../api/client";
import { child, children, text } from "../../api/xml";
import { useLoad } from "../../hooks";
import { href, navigate } from "../../router";
import { Button } from "../../ui";

const SUGGESTIONS = 20;

export function ObjectFinder() {
  const [typed, setTyped] = useState("");
  const list = useId();
  const path = typed.trimStart().replace(/^(s3:\/\/|\/)/, "");
  // Half a name often names nothing; what is wrong with a whole one is said when it is looked up.
  const { data: suggestions = [] } = useLoad((signal) => suggest(path, signal), [path]);
  const submit = (event: Event) => {
    event.preventDefault();
    // Spaces at the end came with pasting, unless there is such a key.
    navigate(href(["map"], split(suggestions.includes(path) ? path : path.trimEnd())));
    setTyped("");
  };
  return (
    <form class="row map-finder" onSubmit={submit}>
      <input
        aria-label="Object to show"
        placeholder="bucket/key"
        title="A bucket, a slash and a key"
        pattern="\s*(s3:\/\/|\/)?[^\/:]+\/.*\S.*"
        required
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        list={list}
        value={typed}
        onInput={(event) => setTyped(event.currentTarget.value)}
      />
      <datalist id={list}>
        {suggestions.map((it) => (
          <option key={it} value={it} />
        ))}
      </datalist>
      <Button type="submit" icon="search">
        Show object
      </Button>
    </form>
  );
}

function split(path: string): { bucket: string; key: string } {
  const [bucket = "", ...key] = path.split("/");
  return { bucket, key: key.join("/") };
}

async function suggest(path: string, signal: AbortSignal): Promise<string[]> {
  const { bucket, key } = split(path);
  if (!path.includes("/")) {
    const answer = await s3Xml(
      "GET",
      { prefix: bucket || undefined, "max-buckets": SUGGESTIONS },
      { signal },
    );
    return children(child(answer, "Buckets"), "Bucket").map((it) => `${text(it, "Name")}/`);
  }
  const query = {
    bucket,
    "list-type": 2,
    prefix: key,
    delimiter: "/",
    "max-keys": SUGGESTIONS,
    "encoding-type": "url",
  };
  const answer = await s3Xml("GET", query, { signal });
  return [
    ...children(answer, "CommonPrefixes").map((it) => text(it, "Prefix")),
    ...children(answer, "Contents").map((it) => text(it, "Key")),
  ].map((encoded) => `${bucket}/${decodeURIComponent(encoded.replaceAll("+", " "))}`);
}
