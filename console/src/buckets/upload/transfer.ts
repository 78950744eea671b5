// The upload of one file. It remembers its finished parts, so that running it again sends only the others.

import { s3, s3Xml } from "../../api/client";
import { ApiError } from "../../api/http";
import { activeToken } from "../../api/session";
import { text, type Xml } from "../../api/xml";
import { crc32 } from "../s3/checksum";
import { Tree } from "../s3/document";
import { hasStatus, unless } from "../s3/errors";
import { headObject, type ObjectName } from "../s3/objects";
import { contentTypeOf } from "./content-type";
import { retry } from "./retry";
import { STALL_MS, sendBytes } from "./send";

/** The size of a part, unless a file needs larger ones. A file up to this size goes in one request. */
const PART_BYTES = 8 * 1024 * 1024;
/** S3's bound. */
const PARTS_MAX = 10_000;
/** For a larger file it pays to ask first whether its key is taken. */
const ASK_FIRST_BYTES = 64 * 1024;
/** Bodies on their way, of all files together. Browsers open six connections to a host, and the pages need some. */
export const SENDS_AT_ONCE = 4;

export class Transfer {
  /** Whether the user has agreed to replace an object of this key. */
  replace = false;
  /** The failure that is being waited out. */
  trouble: unknown;
  /** Whether a request that makes the object has left without a clear answer. */
  private unsure = false;
  private uploadId?: string;
  private readonly parts: Tree[] = [];
  private readonly sent = new Map<number, number>();

  constructor(
    readonly object: ObjectName,
    readonly file: Blob,
  ) {}

  get sentBytes(): number {
    let sum = 0;
    for (const bytes of this.sent.values()) sum += bytes;
    return sum;
  }

  /** Stores the file, unless its key is taken and may not be replaced. The store decides that with the write. */
  async run(signal: AbortSignal): Promise<"done" | "conflict"> {
    try {
      const ask = !this.replace && !this.unsure && this.file.size > ASK_FIRST_BYTES;
      if (ask && (await this.stored(signal))) return "conflict";
      await (this.file.size > PART_BYTES ? this.sendParts(signal) : this.sendWhole(signal));
      return "done";
    } catch (error) {
      const code = error instanceof ApiError && error.code;
      if (code === "PreconditionFailed") return (await this.hasArrived(signal)) ? "done" : "conflict";
      if (code !== "NoSuchUpload") throw error;
      this.forget();
      throw new Error("The upload was aborted in the store. Retry begins it anew.");
    }
  }

  /** Frees the parts in the store. "done" if it is too late, because the object was made. */
  async discard(): Promise<"done" | "cancelled"> {
    const { signal } = new AbortController();
    const { uploadId } = this;
    if (!uploadId) return this.unsure && (await this.hasArrived(signal)) ? "done" : "cancelled";
    const aborted = await this.call(signal, (init) =>
      unless([404], s3("DELETE", { ...this.object, uploadId }, init)),
    );
    // It is gone, completed or aborted. Only in the first case does completing it again succeed.
    if (!aborted && this.unsure && (await unless([404], this.complete(signal)))) return "done";
    this.forget();
    return "cancelled";
  }

  private async sendWhole(signal: AbortSignal): Promise<void> {
    const headers = { "content-type": await contentTypeOf(this.file), ...this.condition() };
    await this.retry(signal, () => this.making(this.send(undefined, this.file, headers, signal)));
  }

  private async sendParts(signal: AbortSignal): Promise<void> {
    const headers = {
      "content-type": await contentTypeOf(this.file),
      "x-amz-checksum-algorithm": "CRC32",
      "x-amz-checksum-type": "FULL_OBJECT",
    };
    const create = (init: RequestInit) =>
      s3Xml("POST", { ...this.object, uploads: "" }, { ...init, headers });
    this.uploadId ??= text(await this.call(signal, create), "UploadId");
    await this.sendMissingParts(signal);
    await this.complete(signal);
  }

  private complete(signal: AbortSignal): Promise<Xml> {
    const completion = {
      body: String(new Tree("CompleteMultipartUpload", this.parts)),
      headers: { "x-amz-mp-object-size": String(this.file.size), ...this.condition() },
    };
    const upload = { ...this.object, uploadId: this.uploadId };
    return this.call(signal, (init) => this.making(s3Xml("POST", upload, { ...init, ...completion })));
  }

  private async sendMissingParts(signal: AbortSignal): Promise<void> {
    const partBytes = PART_BYTES * Math.ceil(this.file.size / PARTS_MAX / PART_BYTES);
    const failures: unknown[] = [];
    let next = 0;
    const work = async () => {
      while (next * partBytes < this.file.size && !failures.length) {
        const index = next++;
        const body = this.file.slice(index * partBytes, (index + 1) * partBytes);
        this.parts[index] ??= await this.retry(signal, () => this.send(index + 1, body, {}, signal));
      }
    };
    await Promise.all(
      Array.from({ length: SENDS_AT_ONCE }, () => work().catch((error) => failures.push(error))),
    );
    if (failures.length) throw failures[0];
  }

  /** Returns the part as a completion lists it. */
  private send(
    partNumber: number | undefined,
    body: Blob,
    headers: Record<string, string>,
    signal: AbortSignal,
  ): Promise<Tree> {
    return inTurn(async () => {
      // Read at each attempt: while it is sent, a file that has changed looks like a lost connection.
      const checksum = await crc32(body, signal).catch(() => {
        throw new Error("The file cannot be read: it was changed, moved or deleted. Choose it again.");
      });
      const note = (bytes: number) => this.sent.set(partNumber ?? 0, bytes);
      const ETag = await sendBytes({
        query: { ...this.object, uploadId: this.uploadId, partNumber },
        headers: { ...headers, "x-amz-checksum-crc32": checksum },
        body,
        signal,
        progress: (bytes) => {
          if (bytes > 0) this.trouble = undefined;
          note(bytes);
        },
      }).catch((error) => {
        note(0);
        throw error;
      });
      note(body.size);
      return Tree.of("Part", { PartNumber: partNumber?.toString(), ETag, ChecksumCRC32: checksum });
    });
  }

  /** Notes when a request that makes the object ends without telling whether it did. */
  private making<T>(request: Promise<T>): Promise<T> {
    return request.catch((error) => {
      this.unsure ||=
        hasStatus(error, 0, 500, 502, 504) || error instanceof TypeError || error?.name === "TimeoutError";
      throw error;
    });
  }

  /**
   * Whether the object is this file, as after a request whose answer was lost; browsers repeat those unasked. Bytes are
   * compared, since all files that end in their own CRC32 have the same one. A repeated completion succeeds by itself.
   */
  private async hasArrived(signal: AbortSignal): Promise<boolean> {
    const stored = this.file.size <= PART_BYTES ? await this.stored(signal) : undefined;
    if (stored?.get("content-length") !== String(this.file.size)) return false;
    const headers = { "if-match": stored.get("etag") ?? "" };
    const read = async (init: RequestInit) =>
      (await s3("GET", this.object, { ...init, headers })).arrayBuffer();
    const theirs = await unless([403, 404, 412], this.call(signal, read));
    const ours = new Uint8Array(await this.file.arrayBuffer());
    return theirs !== undefined && new Uint8Array(theirs).every((byte, index) => byte === ours[index]);
  }

  /** A user may be allowed to write and not to read; an object with SSE-C answers 400. */
  private stored(signal: AbortSignal): Promise<Headers | undefined> {
    return this.call(signal, (init) => unless([400, 403, 404], headObject(this.object, init.signal)));
  }

  /** A short request. Cancelling waits for its answer, which tells what there is to clean up. */
  private call<T>(signal: AbortSignal, request: (init: { signal: AbortSignal }) => Promise<T>): Promise<T> {
    return this.retry(signal, async () => {
      await activeToken(signal);
      return request({ signal: AbortSignal.timeout(STALL_MS) });
    });
  }

  private async retry<T>(signal: AbortSignal, step: () => Promise<T>): Promise<T> {
    try {
      return await retry(step, signal, (error) => {
        this.trouble = error;
      });
    } finally {
      this.trouble = undefined;
    }
  }

  private condition(): Record<string, string> {
    return this.replace ? {} : { "if-none-match": "*" };
  }

  private forget(): void {
    this.uploadId = undefined;
    this.unsure = false;
    this.parts.length = 0;
    this.sent.clear();
  }
}

let sending = 0;
const waiting: (() => void)[] = [];

/** Runs at most SENDS_AT_ONCE at a time, in the order they came. */
async function inTurn<T>(work: () => Promise<T>): Promise<T> {
  if (sending < SENDS_AT_ONCE) sending++;
  else await new Promise<void>((resolve) => waiting.push(resolve));
  try {
    return await work();
  } finally {
    const next = waiting.shift();
    if (next) next();
    else sending--;
  }
}
