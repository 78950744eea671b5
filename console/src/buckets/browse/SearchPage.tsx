// Finds objects in a folder and its subfolders by part of their name. Leaving the page cancels the search.

import { useEffect, useRef, useState } from "preact/hooks";
import type { Query } from "../../api/http";
import { formatBytes, formatCount, formatDate, plural } from "../../format";
import { navigate } from "../../router";
import { Button, Card, type Column, Empty, ErrorNotice, SearchField, Table } from "../../ui";
import { Breadcrumbs, BucketHeader, KeyPart } from "../Navigation";
import { folderHref, objectHref, searchHref } from "../paths";
import { type Entry, listObjects } from "../s3/listing";
import { MATCHES_MAX, NOT_STARTED, PAGE_KEYS, RUN_PAGES_MAX, search } from "./search";

interface Props {
  bucket: string;
  folder: string;
  text: string;
}

export function SearchPage({ bucket, folder, text }: Props) {
  const [typed, setTyped] = useState(text);
  const [repeats, setRepeats] = useState(0);
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => form.current?.querySelector("input")?.focus(), []);
  const submit = (event: Event) => {
    event.preventDefault();
    if (typed === text) setRepeats(repeats + 1);
    else navigate(searchHref(bucket, folder, typed), { replace: true });
  };
  return (
    <>
      <BucketHeader bucket={bucket} tab="objects" />
      <Card>
        <form ref={form} class="row bucket-tools" onSubmit={submit}>
          <Breadcrumbs bucket={bucket} folder={folder} />
          <SearchField label="Part of a name" value={typed} onChange={setTyped} />
          <Button type="submit" kind="primary" icon="search">
            Find
          </Button>
        </form>
        {text ? (
          <Results key={`${repeats}/${text}`} bucket={bucket} folder={folder} text={text} />
        ) : (
          <Empty icon="search" title="Find objects in this folder and its subfolders">
            The search ignores case. It pauses after {formatCount(RUN_PAGES_MAX * PAGE_KEYS)} objects or{" "}
            {MATCHES_MAX} matches.
          </Empty>
        )}
      </Card>
    </>
  );
}

function Results({ bucket, folder, text }: Props) {
  const [progress, setProgress] = useState(NOT_STARTED);
  const [{ running, error }, setRun] = useState<{ running: boolean; error?: unknown }>({ running: true });
  useEffect(() => {
    if (!running) return;
    const controller = new AbortController();
    const { signal } = controller;
    const list = (from?: Query) => listObjects({ bucket, prefix: folder, limit: PAGE_KEYS, from }, signal);
    const run = async () => {
      for await (const step of search({ folder, text }, list, progress)) setProgress(step);
    };
    const end = (error?: unknown) => signal.aborted || setRun({ running: false, error });
    run().then(end, end);
    return () => controller.abort();
  }, [running]);
  const { matches, scanned, complete } = progress;
  const columns: Column<Entry>[] = [
    {
      title: "Name",
      cell: ({ key }) => (
        <a href={(key.endsWith("/") ? folderHref : objectHref)(bucket, key)}>
          <KeyPart value={key.slice(folder.length)} />
        </a>
      ),
    },
    { title: "Size", kind: "number", cell: ({ bytes }) => formatBytes(bytes) },
    { title: "Modified", cell: ({ modified }) => <span class="muted nowrap">{formatDate(modified)}</span> },
  ];
  const resume = matches.length < MATCHES_MAX ? "Continue" : "Next matches";
  return (
    <>
      <div class="row">
        {running && <span class="spinner" />}
        <span class="muted" role="status">
          {plural(matches.length, "match", "matches")}. Searched {plural(scanned, "object")}
          {complete ? "." : running ? " so far…" : ", but not the whole folder."}
        </span>
        {!complete && (
          <Button small onClick={() => setRun({ running: !running })}>
            {running ? "Stop" : resume}
          </Button>
        )}
      </div>
      <ErrorNotice error={error} />
      {matches.length > 0 && (
        <Table
          key={matches[0]?.key}
          label="Matches"
          columns={columns}
          rows={matches}
          rowKey={({ key }) => key}
        />
      )}
    </>
  );
}
