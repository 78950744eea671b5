// Runs real processes: one node with disks, a standalone store, or the separate services of docs/examples/cluster.

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { randomBytes, randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ROOT } from "../../scripts/bundle.ts";
import { admin, s3, type Target } from "./client.ts";
import { eventually } from "./wait.ts";

export const BINARY = resolve(process.env.ULLAGE_BIN ?? join(ROOT, "../target/release/ullage"));

// Metadata nodes must know each other's ports before they start. Each cluster therefore reserves a network
// 127.20.N.0/24 by binding the guard port in it, and uses fixed ports below the ephemeral range.
const PORTS = { guard: 19309, service: 19310, admin: 19311, node: 19410, local: 19500 };
const LOAD_PAUSE_MS = 250;
/** The directories in `folder` that a node uses as disks. */
export const DISKS = ["disk-a", "disk-b", "disk-c", "disk-d"];

/** Flags of `ullage vendor-agent`, and the size of its one device. */
export type VendorOptions = { name: string; region: string; zone: string; capacity?: string };

type Flags = Record<string, string>;
type Network = { number: number; prefix: string; guard: Server };
type Host = { listen: string; "admin-listen": string };

interface Service {
  child: ChildProcess;
  closed: Promise<unknown>;
  log: string;
}

export class Cluster implements Target {
  accessKey = "root";
  secretKey = randomBytes(20).toString("hex");
  region?: string;
  readonly folder = mkdtempSync(join(tmpdir(), "ullage-console-cluster-"));
  adminUrl = "";
  s3Url = "";
  hasKilledService = false;
  private readonly network: Network;
  private readonly services = new Map<string, Service>();
  private metad = "";
  private hosts = 0;
  private nodeFlags?: Host & Flags;

  /** Resolves when every vendor is ready. A metadata node's service name is its address. */
  static start(vendors: VendorOptions[], { metadataNodes = 3 } = {}): Promise<Cluster> {
    return Cluster.create(async (cluster) => {
      await cluster.startCore(metadataNodes);
      await Promise.all(vendors.map((vendor) => cluster.startVendor(vendor)));
      await eventually(async () => {
        const status = await admin(cluster, "GET", "status");
        assert.ok(status.healthy && status.chunks, JSON.stringify(status));
      });
    });
  }

  /** Starts one `ullage node` with four disks instead. `flags` change only what the test is about. */
  static startNode(flags: Flags = {}): Promise<Cluster> {
    return Cluster.create(async (cluster) => {
      const { folder, network } = cluster;
      // The secrets are in a directory, as in a Pod.
      for (const key of ["cluster_secret", "kek", "join_key"])
        execFileSync(BINARY, ["keygen", key], { cwd: folder, stdio: "pipe" });
      const rootKeys = { root_access_key: cluster.accessKey, root_secret_key: cluster.secretKey };
      for (const [name, value] of Object.entries(rootKeys))
        writeFileSync(join(folder, name), value, { mode: 0o600 });
      cluster.region = flags.region;
      const port = PORTS.local + 2 * network.number;
      cluster.nodeFlags = {
        data: join(folder, "data-0"),
        // The browser resolves LAN_HOST to 127.0.0.1, where each network has two ports.
        ...cluster.useGateway({ listen: `127.0.0.1:${port}`, "admin-listen": `127.0.0.1:${port + 1}` }),
        address: `${network.prefix}.1:${PORTS.node}`,
        "secret-file": folder,
        disk: DISKS.map((it) => join(folder, it)).join(";"),
        ...flags,
      };
      await cluster.run("node", "node", cluster.nodeFlags);
      // The node is ready as soon as one disk is online.
      await eventually(async () => {
        const { protection } = await admin(cluster, "GET", "status");
        assert.deepEqual([protection?.disks_online, protection?.written_as], [DISKS.length, "3+1 shards"]);
      });
    });
  }

  /** Starts `ullage standalone` instead, for tests of what the console does differently there. */
  static startStandalone(flags: Flags): Promise<Cluster> {
    return Cluster.create(async (cluster) => {
      await cluster.run("standalone", "standalone", { ...cluster.useGateway(cluster.newHost()), ...flags });
      const file = readFileSync(join(cluster.folder, "data-0", "credentials"), "utf8");
      const value = (name: string) =>
        new RegExp(`^${name} *= *(\\S+)`, "m").exec(file)?.[1] ?? assert.fail(`no ${name} in:\n${file}`);
      cluster.accessKey = value("aws_access_key_id");
      cluster.secretKey = value("aws_secret_access_key");
    });
  }

  private static async create(start: (cluster: Cluster) => Promise<void>): Promise<Cluster> {
    const cluster = new Cluster(await eventually(reserveNetwork));
    try {
      await start(cluster);
      return cluster;
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  private constructor(network: Network) {
    this.network = network;
    process.once("exit", () => {
      for (const { child } of this.services.values()) child.kill("SIGKILL");
    });
  }

  /** Allocates the addresses for another service, keyed by flag name. */
  newHost(): Host {
    const host = `${this.network.prefix}.${++this.hosts}`;
    return { listen: `${host}:${PORTS.service}`, "admin-listen": `${host}:${PORTS.admin}` };
  }

  /** Runs shell commands. The last one must start an `ullage` service. */
  paste(name: string, commands: string, adminAddress: string): Promise<void> {
    const script = `ullage() { exec "$0" "$@"; }\n${commands}`;
    const env = { PATH: process.env.PATH, ULLAGE_ADMIN_LISTEN: adminAddress };
    return this.awaitReady(name, spawn("sh", ["-c", script, BINARY], { env }), adminAddress);
  }

  logOf(name: string): string {
    return this.services.get(name)?.log ?? assert.fail(`there is no service ${name}`);
  }

  async kill(name: string): Promise<void> {
    const service = this.services.get(name) ?? assert.fail(`there is no service ${name}`);
    this.hasKilledService = true;
    service.child.kill("SIGKILL");
    await service.closed;
  }

  /** Kills the node of `startNode`, and starts it again with additional `flags`. */
  async restartNode(flags: Flags): Promise<void> {
    const usual = this.nodeFlags ?? assert.fail("the cluster is not a node");
    await this.kill("node");
    await this.run("restarted node", "node", { ...usual, ...flags });
  }

  /** Stops all services and deletes their data. Fails if a service has logged an ERROR that is not `expected`. */
  async stop(expected?: RegExp): Promise<void> {
    const errors = [...this.services.values()].flatMap(({ log }) => log.match(/^.*\bERROR\b.*$/gm) ?? []);
    await Promise.all([...this.services.keys()].map((name) => this.kill(name)));
    this.network.guard.close();
    rmSync(this.folder, { recursive: true, force: true });
    assert.deepEqual(
      errors.filter((it) => !expected?.test(it)),
      [],
      "the cluster logged errors",
    );
  }

  private async startCore(metadataNodes: number): Promise<void> {
    for (const key of ["secret", "kek", "join-key"])
      execFileSync(BINARY, ["keygen", key], { cwd: this.folder, stdio: "pipe" });
    const nodes = Array.from({ length: metadataNodes }, () => this.newHost());
    this.metad = nodes.map((node) => node.listen).join();
    const shared = {
      peers: this.metad,
      "cluster-secret-file": "secret",
      "join-key-file": "join-key",
      // The tests wait for the pages to show changes of the vendors, which heartbeats report.
      "vendors-heartbeat-ms": "300",
      // Long timeouts prevent elections when the machine is busy.
      "raft-heartbeat-ms": "500",
      "raft-election-min-ms": "5000",
      "raft-election-max-ms": "8000",
    };
    await Promise.all(nodes.map((node) => this.run(node.listen, "metad", { ...node, ...shared })));
    this.useGateway(await this.startGateway("gateway"));
  }

  private useGateway(gateway: Host): Host {
    this.s3Url = `http://${gateway.listen}`;
    this.adminUrl = `http://${gateway["admin-listen"]}`;
    return gateway;
  }

  async startGateway(name: string, flags: Flags = {}): Promise<Host> {
    const gateway = this.newHost();
    await this.run(name, "gateway", {
      ...gateway,
      metad: this.metad,
      "cluster-secret-file": "secret",
      "kek-file": "kek",
      "root-access-key": this.accessKey,
      "root-secret-key": this.secretKey,
      ...flags,
    });
    return gateway;
  }

  /** Adds a vendor to a node, and makes it a friend. */
  async startFriend(name: string): Promise<void> {
    this.metad = `${this.network.prefix}.1:${PORTS.node}`;
    this.newHost();
    await this.startVendor({ name, region: "eu", zone: name }, "join_key");
    const friend = (await admin(this, "GET", "vendors")).find((it) => it.name === name) ?? assert.fail(name);
    await admin(this, "PUT", `vendors/${friend.vendor}/off-site`, { body: { off_site: true } });
  }

  private async startVendor(
    { capacity = "1GiB", ...vendor }: VendorOptions,
    joinKey = "join-key",
  ): Promise<void> {
    const host = this.newHost();
    const disk = join(this.folder, `disk-${this.hosts}`);
    mkdirSync(disk);
    const device = `${disk},capacity=${capacity}`;
    await this.run(vendor.name, "vendor-agent", {
      ...host,
      ...vendor,
      device,
      metad: this.metad,
      "join-key-file": joinKey,
    });
  }

  private async run(name: string, command: string, settings: Host & Flags): Promise<void> {
    const data = join(this.folder, `data-${this.services.size}`);
    const flags = Object.entries({ data, ...settings }).map(([flag, value]) => `--${flag}=${value}`);
    const child = spawn(BINARY, [command, ...flags], { cwd: this.folder, env: {} });
    await this.awaitReady(name, child, settings["admin-listen"]);
  }

  private async awaitReady(name: string, child: ChildProcess, adminAddress: string): Promise<void> {
    const service = this.track(name, child);
    await eventually(async () => {
      if (service.child.exitCode !== null) return;
      const response = await fetch(`http://${adminAddress}/health/ready`);
      assert.ok(response.ok, `${name} is not ready: ${await response.text()}\n${service.log}`);
    });
    assert.equal(service.child.exitCode, null, `${name} exited:\n${service.log}`);
  }

  private track(name: string, child: ChildProcess): Service {
    const service = { child, closed: once(child, "close"), log: "" };
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on("data", (text) => {
        service.log += text;
      });
    }
    this.services.set(name, service);
    return service;
  }
}

/**
 * Writes objects into `bucket` and reads them back, a few per second. The returned function stops the load, and
 * fails on a corrupted object, a request that never succeeded, or a 5xx response before a service was killed.
 */
export function startLoad(cluster: Cluster, bucket: string): () => Promise<void> {
  let isRunning = true;
  const hasFault = () => cluster.hasKilledService;
  const work = async () => {
    for (let round = 0; isRunning; round++) {
      const [path, body] = [`/${bucket}/load/${round % 8}`, randomBytes(16_384).toString("hex")];
      await eventually(() => s3(cluster, "PUT", path, { body }), hasFault);
      assert.ok(
        (await eventually(() => s3(cluster, "GET", path), hasFault)) === body,
        `${path} was corrupted`,
      );
      await sleep(LOAD_PAUSE_MS);
    }
  };
  const outcome = work().catch((error: unknown) => error);
  return async () => {
    isRunning = false;
    assert.ifError(await outcome);
  };
}

async function reserveNetwork(): Promise<Network> {
  const number = randomInt(256);
  const prefix = `127.20.${number}`;
  const guard = createServer().listen(PORTS.guard, `${prefix}.254`);
  await once(guard, "listening");
  return { number, prefix, guard };
}
