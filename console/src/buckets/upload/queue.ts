// All uploads of this tab. They go on while the user moves between pages or signs in again.

import { keepAlive } from "../../api/session";
import { messageOf } from "../../format";
import { Observable } from "../../observable";
import type { Picked } from "./dropped";
import { SENDS_AT_ONCE, Transfer } from "./transfer";

/** In the order in which they are listed: what needs the user comes first. */
export const STATES = ["conflict", "failed", "running", "cancelling", "queued", "cancelled", "done"] as const;
export type State = (typeof STATES)[number];

export interface Upload {
  id: number;
  transfer: Transfer;
  state: State;
  /** Why it failed, or why its parts could not be freed. */
  problem?: string;
}

export interface Progress {
  by: Record<State, Upload[]>;
  /** Of the uploads that are done or on their way. */
  bytes: number;
  sentBytes: number;
  /** 0 while it is not known. */
  bytesPerSecond: number;
}

const TICK_MS = 250;
const RATE_WINDOW_MS = 10_000;
const REFRESH_MS = 2000;

/** Undefined while there are no uploads. */
export const progress = new Observable<Progress | undefined>(undefined);
/** When listings should last have been loaded again, because files were stored. */
export const storedAt = new Observable(0);

let uploads: Upload[] = [];
const queued = new Set<Upload>();
const running = new Map<Upload, AbortController>();
let samples: { at: number; sentBytes: number }[] = [];
let tick: ReturnType<typeof setTimeout> | undefined;
let storedMore = false;
let lastId = 0;

addEventListener("beforeunload", (event) => {
  if (!uploads.every(hasEnded)) event.preventDefault();
});

// What has all succeeded need not cover the next page.
addEventListener("hashchange", () => {
  if (progress.value?.by.done.length === uploads.length) clearEnded();
});

export function upload(bucket: string, folder: string, files: Picked[]): void {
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

/** Goes on with uploads that failed, and lets those in conflict replace what is there. */
export function resume(chosen: Upload[]): void {
  for (const it of chosen.filter(({ state }) => state === "conflict" || state === "failed")) {
    it.transfer.replace ||= it.state === "conflict";
    it.state = "queued";
    it.problem = undefined;
    queued.add(it);
  }
  startNext();
  publish();
}

export function cancel(chosen: Upload[]): void {
  for (const it of chosen.filter((it) => !hasEnded(it) && it.state !== "cancelling")) {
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
    if (running.size >= SENDS_AT_ONCE) return;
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
  storedMore ||= hasEnded(it);
  running.delete(it);
  startNext();
}

async function discard(it: Upload): Promise<void> {
  it.state = await it.transfer.discard().catch((error) => {
    it.problem = `What was sent may still be in the store: ${messageOf(error)}`;
    return "cancelled" as const;
  });
}

/** Tells the page now, and then at intervals for as long as something moves: there may be 100,000 files. */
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
  const moving = by.running.length + by.cancelling.length > 0;
  if (!moving) samples = [];
  progress.set(
    uploads.length ? { by, bytes, sentBytes, bytesPerSecond: moving ? rate(sentBytes) : 0 } : undefined,
  );
  if (storedMore && (!moving || performance.now() - storedAt.value >= REFRESH_MS)) {
    storedMore = false;
    storedAt.set(performance.now());
  }
  clearTimeout(tick);
  if (moving) tick = setTimeout(publish, TICK_MS);
}

function rate(sentBytes: number): number {
  const at = performance.now();
  // The count falls when an upload is cancelled or a part breaks off.
  samples = samples.filter((old) => at - old.at < RATE_WINDOW_MS && old.sentBytes <= sentBytes);
  const first = samples[0];
  samples.push({ at, sentBytes });
  return first && at - first.at >= TICK_MS ? (1000 * (sentBytes - first.sentBytes)) / (at - first.at) : 0;
}
