// Uploads one file. Completed parts are recorded, so a retry sends only the remaining ones.

import { s3, s3Xml } from "../../api/client";
import { ApiError } from "../../api/http";
import { activeToken } from "../../api/session";
import { text, type Xml } from "../../api/xml";
import { crc32 } from "../s3/checksum";
import { XmlNode } from "../s3/document";
import { hasStatus, ignoreStatus } from "../s3/errors";
import { headObject, type ObjectName } from "../s3/objects";
import { contentTypeOf } from "./content-type";
import { retry } from "./retry";
import { STALL_TIMEOUT_MS, sendBytes } from "./send";

/** The minimum part size. Files up to this size are sent in a single request. */
const PART_BYTES = 8 * 1024 * 1024;
/** S3's limit. */
const PARTS_MAX = 10_000;
/** Above this size, it is worth checking whether the key exists before uploading. */
const PRECHECK_BYTES = 64 * 1024;
/** Shared by all files. Browsers open up to six connections per host, and the pages need some of them. */
export const CONCURRENT_SENDS_MAX = 4;

export class Transfer {
  readonly object: ObjectName;
  readonly file: Blob;
  /** Whether the user has agreed to overwrite an existing object. */
  replace = false;
  /** The error that is currently being retried. */
  retryingError: unknown;
  /** Whether a request that creates the object was sent and its outcome is unknown. */
  private outcomeUnknown = false;
  private uploadId?: string;
  private readonly parts: XmlNode[] = [];
  private readonly sent = new Map<number, number>();

  constructor(object: ObjectName, file: Blob) {
    this.object = object;
    this.file = file;
  }

  get sentBytes(): number {
    let sum = 0;
    for (const bytes of this.sent.values()) sum += bytes;
    return sum;
  }

  /**
   * Uploads the file. Returns "conflict" if the key exists and `replace` is not set. The server checks this
   * atomically with the write.
   */
  async run(signal: AbortSignal): Promise<"done" | "conflict"> {
    try {
      const precheck = !this.replace && !this.outcomeUnknown && this.file.size > PRECHECK_BYTES;
      if (precheck && (await this.stored(signal))) return "conflict";
      await (this.file.size > PART_BYTES ? this.sendParts(signal) : this.sendSingle(signal));
      return "done";
    } catch (error) {
      const code = error instanceof ApiError && error.code;
      if (code === "PreconditionFailed")
        return (await this.matchesStoredObject(signal)) ? "done" : "conflict";
      if (code !== "NoSuchUpload") throw error;
      this.reset();
      throw new Error("The upload was aborted on the server. Retry to start it from the beginning.");
    }
  }

  /** Aborts the multipart upload. Returns "done" if the object has already been created. */
  async discard(): Promise<"done" | "cancelled"> {
    const { signal } = new AbortController();
    const { uploadId } = this;
    if (!uploadId)
      return this.outcomeUnknown && (await this.matchesStoredObject(signal)) ? "done" : "cancelled";
    const aborted = await this.call(signal, (init) =>
      ignoreStatus([404], s3("DELETE", { ...this.object, uploadId }, init)),
    );
    // The upload was either completed or aborted. Repeating the completion succeeds only in the first case.
    if (!aborted && this.outcomeUnknown && (await ignoreStatus([404], this.complete(signal)))) return "done";
    this.reset();
    return "cancelled";
  }

  private async sendSingle(signal: AbortSignal): Promise<void> {
    const headers = { "content-type": await contentTypeOf(this.file), ...this.condition() };
    await this.retry(signal, () => this.trackOutcome(this.send(undefined, this.file, headers, signal)));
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
      body: String(new XmlNode("CompleteMultipartUpload", this.parts)),
      headers: { "x-amz-mp-object-size": String(this.file.size), ...this.condition() },
    };
    const upload = { ...this.object, uploadId: this.uploadId };
    return this.call(signal, (init) => this.trackOutcome(s3Xml("POST", upload, { ...init, ...completion })));
  }

  private async sendMissingParts(signal: AbortSignal): Promise<void> {
    const partBytes = PART_BYTES * Math.ceil(this.file.size / PARTS_MAX / PART_BYTES);
    const failures: unknown[] = [];
    let next = 0;
    const task = async () => {
      while (next * partBytes < this.file.size && !failures.length) {
        const index = next++;
        const body = this.file.slice(index * partBytes, (index + 1) * partBytes);
        this.parts[index] ??= await this.retry(signal, () => this.send(index + 1, body, {}, signal));
      }
    };
    await Promise.all(
      Array.from({ length: CONCURRENT_SENDS_MAX }, () => task().catch((error) => failures.push(error))),
    );
    if (failures.length) throw failures[0];
  }

  /** Returns the part's element for CompleteMultipartUpload. */
  private send(
    partNumber: number | undefined,
    body: Blob,
    headers: Record<string, string>,
    signal: AbortSignal,
  ): Promise<XmlNode> {
    return withSendSlot(async () => {
      // Read the file on every attempt, because a file that changes during sending appears as a lost connection.
      const checksum = await crc32(body, signal).catch(() => {
        throw new Error("The file cannot be read: it was changed, moved or deleted. Select it again.");
      });
      const recordProgress = (bytes: number) => this.sent.set(partNumber ?? 0, bytes);
      const ETag = await sendBytes({
        query: { ...this.object, uploadId: this.uploadId, partNumber },
        headers: { ...headers, "x-amz-checksum-crc32": checksum },
        body,
        signal,
        progress: (bytes) => {
          if (bytes > 0) this.retryingError = undefined;
          recordProgress(bytes);
        },
      }).catch((error) => {
        recordProgress(0);
        throw error;
      });
      recordProgress(body.size);
      return XmlNode.of("Part", { PartNumber: partNumber?.toString(), ETag, ChecksumCRC32: checksum });
    });
  }

  /** Sets `outcomeUnknown` if a request that creates the object fails without a definite result. */
  private trackOutcome<T>(request: Promise<T>): Promise<T> {
    return request.catch((error) => {
      this.outcomeUnknown ||=
        hasStatus(error, 0, 500, 502, 504) || error instanceof TypeError || error?.name === "TimeoutError";
      throw error;
    });
  }

  /**
   * Returns whether the stored object equals this file. This happens if a response was lost, because browsers
   * silently resend such requests. It compares bytes, because all files that end in their own CRC32 have the same
   * checksum. Multipart uploads need no check, because completion is idempotent.
   */
  private async matchesStoredObject(signal: AbortSignal): Promise<boolean> {
    const stored = this.file.size <= PART_BYTES ? await this.stored(signal) : undefined;
    if (stored?.get("content-length") !== String(this.file.size)) return false;
    const headers = { "if-match": stored.get("etag") ?? "" };
    const read = async (init: RequestInit) =>
      (await s3("GET", this.object, { ...init, headers })).arrayBuffer();
    const remote = await ignoreStatus([403, 404, 412], this.call(signal, read));
    const local = new Uint8Array(await this.file.arrayBuffer());
    return remote !== undefined && new Uint8Array(remote).every((byte, index) => byte === local[index]);
  }

  /** Ignores 403, because a user may have only write permission, and 400, which SSE-C objects return. */
  private stored(signal: AbortSignal): Promise<Headers | undefined> {
    return this.call(signal, (init) => ignoreStatus([400, 403, 404], headObject(this.object, init.signal)));
  }

  /** Sends a short request. Cancellation waits for the response, which determines what must be cleaned up. */
  private call<T>(signal: AbortSignal, request: (init: { signal: AbortSignal }) => Promise<T>): Promise<T> {
    return this.retry(signal, async () => {
      await activeToken(signal);
      return request({ signal: AbortSignal.timeout(STALL_TIMEOUT_MS) });
    });
  }

  private async retry<T>(signal: AbortSignal, step: () => Promise<T>): Promise<T> {
    try {
      return await retry(step, signal, (error) => {
        this.retryingError = error;
      });
    } finally {
      this.retryingError = undefined;
    }
  }

  private condition(): Record<string, string> {
    return this.replace ? {} : { "if-none-match": "*" };
  }

  private reset(): void {
    this.uploadId = undefined;
    this.outcomeUnknown = false;
    this.parts.length = 0;
    this.sent.clear();
  }
}

let sending = 0;
const waiting: (() => void)[] = [];

/** Runs at most CONCURRENT_SENDS_MAX tasks at a time, in FIFO order. */
async function withSendSlot<T>(task: () => Promise<T>): Promise<T> {
  if (sending < CONCURRENT_SENDS_MAX) sending++;
  else await new Promise<void>((resolve) => waiting.push(resolve));
  try {
    return await task();
  } finally {
    const next = waiting.shift();
    if (next) next();
    else sending--;
  }
}
