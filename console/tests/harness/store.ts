// Starts the store that most test files use: one node with four disks and default settings.

import type { Target } from "./client.ts";
import { Cluster } from "./cluster.ts";

/** A running store, with the root keys. */
export interface Store extends Target {
  /** Stops the store and deletes its data. Fails if it has logged an ERROR. */
  stop: () => Promise<void>;
}

/** `flags` are those of `ullage node`, and change only what the test is about. */
export async function startStore(flags: Record<string, string> = {}): Promise<Store> {
  const node = await Cluster.startNode(flags);
  const { adminUrl, s3Url, accessKey, secretKey, region } = node;
  return { adminUrl, s3Url, accessKey, secretKey, region, stop: () => node.stop() };
}
