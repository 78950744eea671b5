// An object search field that suggests buckets, folders and keys.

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
  // Ignore errors, because partial input often matches nothing. Errors in the full name are reported on lookup.
  const { data: suggestions = [] } = useLoad((signal) => suggest(path, signal), [path]);
  const submit = (event: Event) => {
    event.preventDefault();
    // Treat trailing whitespace as a paste artifact unless such a key exists.
    navigate(href(["map"], split(suggestions.includes(path) ? path : path.trimEnd())));
    setTyped("");
  };
  return (
    <form class="row map-finder" onSubmit={submit}>
      <input
        aria-label="Object to show"
        placeholder="bucket/key"
        title="Enter the object as bucket/key"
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
    const response = await s3Xml(
      "GET",
      { prefix: bucket || undefined, "max-buckets": SUGGESTIONS },
      { signal },
    );
    return children(child(response, "Buckets"), "Bucket").map((it) => `${text(it, "Name")}/`);
  }
  const query = {
    bucket,
    "list-type": 2,
    prefix: key,
    delimiter: "/",
    "max-keys": SUGGESTIONS,
    "encoding-type": "url",
  };
  const response = await s3Xml("GET", query, { signal });
  return [
    ...children(response, "CommonPrefixes").map((it) => text(it, "Prefix")),
    ...children(response, "Contents").map((it) => text(it, "Key")),
  ].map((encoded) => `${bucket}/${decodeURIComponent(encoded.replaceAll("+", " "))}`);
}
