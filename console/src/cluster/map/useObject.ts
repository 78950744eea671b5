// Polls the placement and history of one object.

import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { admin } from "../../api/client";
import { ApiError } from "../../api/http";
import { lossesSurvived } from "../../classes/layout";
import { type Resource, useLoad } from "../../hooks";
import { REFRESH_MS } from "../load";
import type { ObjectName, Vendor } from "../types";
import { groupEvents } from "./history";
import { placementOf } from "./placement";

/** Each poll reads all chunks, so large objects are polled less often: every 20 s for 10,000 chunks. */
const CHUNKS_PER_REFRESH = 1000;
const RETRY_MS = 30_000;

export type TrackedObject = ReturnType<typeof useObject>;

/** Loads nothing if `name` is undefined. */
export function useObject(name: ObjectName | undefined, vendors: Vendor[]) {
  const intervalMs = useRef(REFRESH_MS);
  const resource = useLoad(
    async (signal) => {
      if (!name) return undefined;
      const object = await loadObject(name, signal);
      intervalMs.current = REFRESH_MS * Math.ceil((object.chunks.length || 1) / CHUNKS_PER_REFRESH);
      return object;
    },
    [name],
    { intervalMs: name && intervalMs.current },
  );
  const isNotFound = resource.error instanceof ApiError && resource.error.status === 404;
  const object = isNotFound ? undefined : resource.data;

  const [selection, setSelection] = useState<{ firstChunk?: string; index?: number }>({});
  const first = object?.chunks[0]?.chunk;
  const index = selection.firstChunk === first ? selection.index : undefined;
  const chunk = index === undefined ? undefined : object?.chunks[index];

  const placement = useMemo(() => {
    const alive = new Set(vendors.filter((it) => it.state === "alive").map((it) => it.vendor));
    return object?.chunks.length ? placementOf(object.chunks, object.requiredCopies, alive) : undefined;
  }, [object, vendors]);

  const history = useLoad(
    async (signal) => {
      const events = first ? await admin("GET", "fat/history", { query: name as ObjectName, signal }) : [];
      return { events, readAt: Date.now() };
    },
    [name, first],
  );
  useReloadOnChange(history, object?.fingerprint);
  const eventGroups = useMemo(
    () => groupEvents(history.data?.events.filter((it) => !chunk || it.chunk === chunk.chunk) ?? []),
    [history.data, chunk],
  );
  const choose = (index?: number) => setSelection({ firstChunk: first, index });
  return {
    resource: { ...resource, data: object },
    vendors,
    placement,
    index,
    chunk,
    choose,
    history,
    eventGroups,
  };
}

/** Reloads an expensive resource when the object's copies change, and retries periodically after a failure. */
export function useReloadOnChange(
  { reload, error }: Resource<unknown>,
  fingerprint: string | undefined,
): void {
  const previous = useRef(fingerprint);
  useEffect(() => {
    if (previous.current && previous.current !== fingerprint) reload();
    previous.current = fingerprint;
  }, [fingerprint, reload]);
  useEffect(() => {
    if (!error) return;
    const timer = setInterval(() => document.hidden || reload(), RETRY_MS);
    return () => clearInterval(timer);
  }, [error, reload]);
}

async function loadObject(name: ObjectName, signal: AbortSignal) {
  const [object, classes] = await Promise.all([
    admin("GET", "fat/object", { query: name, signal }),
    admin("GET", "classes", { signal }),
  ]);
  const findClass = (className: string) => classes.find((it) => it.name === className);
  // Amazon's storage classes are placed like STANDARD until the operator defines them.
  const rule = findClass(object.class) ?? findClass("STANDARD");
  return {
    ...object,
    requiredCopies: rule ? lossesSurvived(rule) + 1 : 1,
    fingerprint: object.chunks
      .map((it) => [it.chunk, it.copies.map((copy) => copy.vendor + copy.state)])
      .join(),
  };
}
