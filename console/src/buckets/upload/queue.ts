// The upload queue of this tab. Uploads continue while the user navigates or signs in again.

import { keepAlive } from "../../api/session";
import { messageOf } from "../../format";
import { Observable } from "../../observable";
import type { UploadSource } from "./dropped";
import { CONCURRENT_SENDS_MAX, Transfer } from "./transfer";

/** In display order. States that need user action come first. */
export const STATES = ["conflict", "failed", "running", "cancelling", "queued", "cancelled", "done"] as const;
export type State = (typeof STATES)[number];

export interface Upload {
  id: number;
  transfer: Transfer;
  state: State;
  /** The error from the upload, or from aborting its multipart upload. */
  problem?: string;
}

export interface Progress {
  by: Record<State, Upload[]>;
  /** The total size of the completed, running and queued uploads. */
  bytes: number;
  sentBytes: number;
  /** 0 if unknown. */
  bytesPerSecond: number;
}

const TICK_MS = 250;
const RATE_WINDOW_MS = 10_000;
const REFRESH_MS = 2000;

/** Undefined while there are no uploads. */
export const progress = new Observable<Progress | undefined>(undefined);
/** The time of the last notification that files were stored. Listings reload when it changes. */
export const lastUploadAt = new Observable(0);

let uploads: Upload[] = [];
const queued = new Set<Upload>();
const running = new Map<Upload, AbortController>();
let samples: { at: number; sentBytes: number }[] = [];
let tick: ReturnType<typeof setTimeout> | undefined;
let needsRefresh = false;
let lastId = 0;

addEventListener("beforeunload", (event) => {
  if (!uploads.every(hasEnded)) event.preventDefault();
});

// If all uploads succeeded, close the tray on navigation.
addEventListener("hashchange", () => {
  if (progress.value?.by.done.length === uploads.length) clearEnded();
});

export function upload(bucket: string, folder: string, files: UploadSource[]): void {
  if (uploads.every(hasEnded)) uploads = [];
  for (const { path, file } of files) {
    const added: Upload = {
      id: ++lastId,
      transfer: new Transfer({ bucket, key: folder + path }, file),
      state: "queued",
    };
    uploads.push(added);
    queued.add(added);
  }
  startNext();
  publish();
}

/** Retries failed uploads, and lets conflicting ones overwrite the existing object. */
export function resume(selected: Upload[]): void {
  for (const it of selected.filter(({ state }) => state === "conflict" || state === "failed")) {
    it.transfer.replace ||= it.state === "conflict";
    it.state = "queued";
    it.problem = undefined;
    queued.add(it);
  }
  startNext();
  publish();
}

export function cancel(selected: Upload[]): void {
  for (const it of selected.filter((it) => !hasEnded(it) && it.state !== "cancelling")) {
    it.state = "cancelling";
    it.problem = undefined;
    queued.delete(it);
    if (running.has(it)) running.get(it)?.abort();
    else discard(it);
  }
  publish();
}

export function clearEnded(): void {
  uploads = uploads.filter((it) => !hasEnded(it));
  publish();
}

function hasEnded({ state }: Upload): boolean {
  return state === "done" || state === "cancelled";
}

function startNext(): void {
  for (const it of queued) {
    if (running.size >= CONCURRENT_SENDS_MAX) return;
    queued.delete(it);
    run(it);
  }
}

async function run(it: Upload): Promise<void> {
  const controller = new AbortController();
  const { signal } = controller;
  running.set(it, controller);
  it.state = "running";
  keepAlive();
  const outcome = await it.transfer.run(signal).catch((error) => {
    if (!signal.aborted) it.problem = messageOf(error);
    return "failed" as const;
  });
  if (signal.aborted && outcome !== "done") await discard(it);
  else it.state = outcome;
  needsRefresh ||= hasEnded(it);
  running.delete(it);
  startNext();
}

async function discard(it: Upload): Promise<void> {
  it.state = await it.transfer.discard().catch((error) => {
    it.problem = `Uploaded data may remain on the server: ${messageOf(error)}`;
    return "cancelled" as const;
  });
}

/**
 * Publishes progress now and then periodically while uploads are active. Updates are batched because there can be
 * 100,000 files.
 */
function publish(): void {
  const by: Progress["by"] = {
    conflict: [],
    failed: [],
    running: [],
    cancelling: [],
    queued: [],
    cancelled: [],
    done: [],
  };
  let [bytes, sentBytes] = [0, 0];
  for (const it of uploads) by[it.state].push(it);
  for (const { state, transfer } of by.done.concat(by.running, by.queued)) {
    bytes += transfer.file.size;
    sentBytes += state === "done" ? transfer.file.size : transfer.sentBytes;
  }
  const active = by.running.length + by.cancelling.length > 0;
  if (!active) samples = [];
  progress.set(
    uploads.length ? { by, bytes, sentBytes, bytesPerSecond: active ? rate(sentBytes) : 0 } : undefined,
  );
  if (needsRefresh && (!active || performance.now() - lastUploadAt.value >= REFRESH_MS)) {
    needsRefresh = false;
    lastUploadAt.set(performance.now());
  }
  clearTimeout(tick);
  if (active) tick = setTimeout(publish, TICK_MS);
}

function rate(sentBytes: number): number {
  const at = performance.now();
  // The byte count decreases when an upload is cancelled or a part is interrupted.
  samples = samples.filter((old) => at - old.at < RATE_WINDOW_MS && old.sentBytes <= sentBytes);
  const first = samples[0];
  samples.push({ at, sentBytes });
  return first && at - first.at >= TICK_MS ? (1000 * (sentBytes - first.sentBytes)) / (at - first.at) : 0;
}
