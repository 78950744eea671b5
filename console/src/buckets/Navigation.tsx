// Bucket navigation: the header, folder breadcrumbs and pagination.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Query } from "../api/http";
import { formatCount } from "../format";
import { href } from "../router";
import { Button, Name, PageHeader, Tabs } from "../ui";
import { PublicBadge } from "./PublicBadge";
import { folderHref } from "./paths";

export function BucketHeader({
  bucket,
  tab,
  children,
}: {
  bucket: string;
  tab: "objects" | "settings" | "delivery";
  children?: ComponentChildren;
}) {
  const tabs = [
    { label: "Objects", href: folderHref(bucket), current: tab === "objects" },
    { label: "Settings", href: href(["buckets", bucket, "settings"]), current: tab === "settings" },
    {
      label: "Events and replication",
      href: href(["buckets", bucket, "delivery"]),
      current: tab === "delivery",
    },
  ];
  return (
    <>
      <PageHeader
        title={bucket}
        badge={<PublicBadge bucket={bucket} />}
        back={{ href: href(["buckets"]), label: "Buckets" }}
      >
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
  // The clicked link no longer exists, so keyboard focus would otherwise return to the top of the page.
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

/** Shows a key or a key segment, in quotes if it is empty or has leading or trailing whitespace. */
export function KeyPart({ value }: { value: string }) {
  return <Name value={/^$|^\s|\s$/.test(value) ? `“${value}”` : value} />;
}

export interface Paging {
  /** The start position of each page from the second up to the current one. */
  cursors: Query[];
  setCursors: (cursors: Query[]) => void;
  from?: Query;
}

/**
 * S3 paginates only forwards, so earlier positions are saved. With `inHistory`, they also survive the browser's
 * Back and Reload.
 */
export function usePaging({ inHistory = false } = {}): Paging {
  const [cursors, setState] = useState<Query[]>(() => (inHistory && history.state?.cursors) || []);
  const setCursors = (cursors: Query[]) => {
    if (inHistory) history.replaceState({ cursors }, "");
    setState(cursors);
  };
  return { cursors, setCursors, from: cursors.at(-1) };
}

export function Pager({
  paging: { cursors, setCursors },
  page,
}: {
  paging: Paging;
  page?: { next?: Query };
}) {
  const next = page?.next;
  if (!cursors.length && !next) return null;
  return (
    <div class="row bucket-pager">
      <span class="muted" aria-live="polite">
        Page {formatCount(cursors.length + 1)}
      </span>
      <Button
        small
        icon="left"
        label="Previous page"
        disabled={!cursors.length}
        onClick={() => setCursors(cursors.slice(0, -1))}
      />
      <Button
        small
        icon="right"
        label="Next page"
        aria-disabled={!next}
        onClick={() => next && setCursors([...cursors, next])}
      />
    </div>
  );
}
