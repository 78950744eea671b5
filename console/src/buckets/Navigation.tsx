// Finding one's way in a bucket: its heading, the path of folders, and pages of a listing.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Query } from "../api/http";
import { formatCount } from "../format";
import { href } from "../router";
import { Button, Name, PageHeader, Tabs } from "../ui";
import { folderHref } from "./paths";

export function BucketHeader({
  bucket,
  tab,
  children,
}: {
  bucket: string;
  tab: "objects" | "settings";
  children?: ComponentChildren;
}) {
  const tabs = [
    { label: "Objects", href: folderHref(bucket), current: tab === "objects" },
    { label: "Settings", href: href(["buckets", bucket, "settings"]), current: tab === "settings" },
  ];
  return (
    <>
      <PageHeader title={bucket} back={{ href: href(["buckets"]), label: "Buckets" }}>
        {children}
      </PageHeader>
      <Tabs label="Bucket" tabs={tabs} />
    </>
  );
}

export function Breadcrumbs({
  bucket,
  folder,
  deleted,
}: {
  bucket: string;
  folder: string;
  deleted?: boolean;
}) {
  const names = folder.split("/").slice(0, -1);
  const nav = useRef<HTMLElement>(null);
  // The link that led here is gone, and the keyboard would start over at the top of the page.
  useLayoutEffect(() => {
    if (document.activeElement === document.body) nav.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, []);
  return (
    <nav ref={nav} tabIndex={-1} class="bucket-path" aria-label="Folders">
      <a href={folderHref(bucket, "", { deleted })}>
        <Name value={bucket} />
      </a>
      {names.map((name, index) => (
        <span key={index}>
          <a href={folderHref(bucket, `${names.slice(0, index + 1).join("/")}/`, { deleted })}>
            <KeyPart value={name} />
          </a>
        </span>
      ))}
    </nav>
  );
}

/** A key or a part of one. Quotes show where it is empty, or begins or ends with a space. */
export function KeyPart({ value }: { value: string }) {
  return <Name value={/^$|^\s|\s$/.test(value) ? `“${value}”` : value} />;
}

export interface Paging {
  /** Where the pages after the first began, up to the one that is shown. */
  trail: Query[];
  setTrail: (trail: Query[]) => void;
  from?: Query;
}

/** S3 lists only forwards, so the way back is remembered; with `inHistory`, also for the browser's Back and Reload. */
export function usePaging({ inHistory = false } = {}): Paging {
  const [trail, show] = useState<Query[]>(() => (inHistory && history.state?.trail) || []);
  const setTrail = (trail: Query[]) => {
    if (inHistory) history.replaceState({ trail }, "");
    show(trail);
  };
  return { trail, setTrail, from: trail.at(-1) };
}

export function Pager({ paging: { trail, setTrail }, page }: { paging: Paging; page?: { next?: Query } }) {
  const next = page?.next;
  if (!trail.length && !next) return null;
  return (
    <div class="row bucket-pager">
      <span class="muted" aria-live="polite">
        Page {formatCount(trail.length + 1)}
      </span>
      <Button
        small
        icon="left"
        label="Previous page"
        disabled={!trail.length}
        onClick={() => setTrail(trail.slice(0, -1))}
      />
      <Button
        small
        icon="right"
        label="Next page"
        aria-disabled={!next}
        onClick={() => next && setTrail([...trail, next])}
      />
    </div>
  );
}
