// Starts a real standalone store for a test file.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { ROOT } from "../../scripts/bundle";
import type { Target } from "./client";
import { eventually } from "./wait";

/** The tests expect deleted data to be erased within seconds. */
export const NO_DELETION_DELAY = { ULLAGE_INITIAL_DELETION_DELAY_MS: "0" };
export const BINARY = resolve(process.env.ULLAGE_BIN ?? join(ROOT, "../target/release/ullage"));

/** A running store, with the root keys. */
export interface Store extends Target {
  /** Stops the store and deletes its data. Fails if it has logged an ERROR. */
  stop: () => Promise<void>;
}

/** Starts a store on ports that the system chooses. `settings` are environment variables, such as ULLAGE_VENDORS. */
export async function startStore(settings: Record<string, string> = {}): Promise<Store> {
  const data = mkdtempSync(join(tmpdir(), "ullage-console-"));
  const server = spawn(
    BINARY,
    ["standalone", "--data", data, "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"],
    {
      env: {
        ...NO_DELETION_DELAY,
        ULLAGE_DEVICE_CAPACITY: "2GiB",
        ULLAGE_DEVICES_PER_VENDOR: "1",
        ...settings,
      },
    },
  );
  const closed = new Promise((done) => server.on("close", done));
  const kill = () => server.kill("SIGKILL");
  process.once("exit", kill);
  let output = "";
  for (const stream of [server.stdout, server.stderr])
    stream.on("data", (text) => {
      output += text;
    });
  const stop = async () => {
    kill();
    await closed;
    process.off("exit", kill);
    rmSync(data, { recursive: true, force: true });
    assert.deepEqual(output.match(/^.*\bERROR\b.*$/gm) ?? [], [], "the store logged errors");
  };
  try {
    await once(server, "spawn");
    const target = await eventually(() => (server.exitCode === null ? parseBanner(output) : undefined));
    assert.ok(target, `the store exited:\n${output}`);
    await eventually(async () => assert.ok((await fetch(`${target.adminUrl}/health/ready`)).ok));
    return { ...target, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

function parseBanner(output: string): Target {
  const line = (label: string) =>
    new RegExp(`^${label} +(\\S+)\\s`, "m").exec(output)?.[1] ?? assert.fail(`no "${label}" in:\n${output}`);
  return {
    s3Url: line("S3 endpoint"),
    adminUrl: line("admin"),
    accessKey: line("access key"),
    secretKey: line("secret key"),
  };
}
