// Unit tests of the cluster pages' logic, for cases that a small live cluster does not produce.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { FatChunk, Finding, Status, VendorPlanStatus } from "../src/api-types.ts";
import { runnableCommand } from "../src/cluster/command.ts";
import { groupEvents, RECENT_S, recentArrows } from "../src/cluster/map/history.ts";
import { CELLS_MAX, placementOf } from "../src/cluster/map/placement.ts";
import { commandOf, groupsOf, verdictOf } from "../src/cluster/overview/findings.ts";
import { timeLeftMs } from "../src/cluster/progress.ts";
import type { Vendor } from "../src/cluster/types.ts";
import { conditionOf } from "../src/cluster/vendor.ts";
import { joinCommand, type NewVendor } from "../src/cluster/vendors/joinCommand.ts";
import { CHUNKS, COPY, OAK, PLAN_STATUS, STATUS, TRAFFIC } from "./harness/samples.ts";

test("a vendor's condition shows probation, traffic limits and unreachability, the most urgent first", () => {
  const label = (changes: Partial<Vendor>) => conditionOf({ ...OAK, ...changes }).label;
  const probation = { passed: 12, required: 100 };
  assert.equal(label({ traffic: { ...TRAFFIC, state: "normal" } }), "Healthy");
  assert.equal(label({ probation }), "On probation");
  assert.equal(label({ probation, traffic: { ...TRAFFIC, state: "near_limit" } }), "Near traffic limit");
  assert.equal(label({ probation, traffic: { ...TRAFFIC, state: "at_limit" } }), "At traffic limit");
  assert.equal(label({ plan: "drain", traffic: { ...TRAFFIC, state: "exhausted" } }), "At traffic limit");
  assert.equal(label({ state: "dead", traffic: { ...TRAFFIC, state: "exhausted" } }), "Dead");
  assert.equal(label({ state: "dead", unreachable: true }), "Unreachable");
});

test("one unreadable chunk among 10,000 shows in the strip", () => {
  const chunks = Array.from(
    { length: 10_000 },
    (_, n): FatChunk => ({
      chunk: `1.${n}`,
      offset: n,
      length: 1,
      copies: [
        { ...COPY, vendor: 1, state: n === 5001 ? "bad" : "good" },
        { ...COPY, vendor: 2, state: "good" },
        { ...COPY, vendor: 3, state: "erasing" },
      ],
    }),
  );
  const { cells, counts, byVendor } = placementOf(chunks, 2, new Set([1, 3]));
  assert.deepEqual([cells.length, cells.indexOf("unreadable")], [CELLS_MAX, CELLS_MAX / 2]);
  assert.deepEqual([counts.degraded, counts.unreadable], [9999, 1]);
  assert.deepEqual(
    [1, 2, 3].map((id) => byVendor.get(id)?.unreadable),
    [1, 10_000, undefined],
  );
});

test("similar events are grouped, and their arrow disappears when they are old", () => {
  const event = { chunk: "1.1", ago_s: 10, event: "copied", from: "oak", to: "elm", reason: "drain" };
  const eventGroups = groupEvents(
    ["00:01", "00:02", "01:00"].map((time) => ({ ...event, at: `2026-01-01T00:${time}Z` })),
  );
  assert.deepEqual(
    eventGroups.map((it) => it.chunks),
    [1, 2],
  );
  const vendors = [OAK, { ...OAK, vendor: 2, name: "elm" }];
  assert.deepEqual(recentArrows(eventGroups, 0, vendors), [{ from: 1, to: 2 }]);
  assert.deepEqual(recentArrows(eventGroups, RECENT_S, vendors), []);
});

test("the remaining time counts a drain's bytes once, and is unknown while chunks are waiting", () => {
  const sender: VendorPlanStatus = { ...PLAN_STATUS, bytes_per_second: 50, in_flight: 1 };
  const status: Status = {
    ...STATUS,
    chunks: { ...CHUNKS, moving: 30 },
    moves: [{ reason: "drain", copies: 4, bytes: 800, failed: 0, in_flight: 2 }],
    vendors: [sender, { ...sender, vendor: 2, plan: "drain", bytes_per_second: 100 }],
  };
  assert.equal(timeLeftMs(status), 60_000);
  assert.equal(timeLeftMs({ ...status, waiting: [{ reason: "no space", chunks: 1 }] }), undefined);
  assert.equal(timeLeftMs({ ...status, vendors: [] }), undefined);
});

const ADVICE: Finding = {
  code: "backup_missing",
  severity: "info",
  unhealthy: false,
  subject: { kind: "cluster", name: "" },
  cause: "",
  next_step: "Run `ullage admin class set`.",
  caused_by: null,
  command: null,
};

test("the verdict is healthy only if no finding needs an operator", () => {
  const verdict = (changes: Partial<Status>, finding: Partial<Finding> = {}) =>
    verdictOf({ ...STATUS, findings: [{ ...ADVICE, ...finding }], ...changes }).title;
  assert.equal(verdict({}), "Healthy");
  assert.equal(verdict({ healthy: undefined }), "Status unknown");
  assert.equal(verdict({ healthy: false, checking: true }), "Checking copies");
  assert.equal(verdict({}, { code: "of_a_later_release", severity: "warning" }), "Needs attention");
  assert.equal(verdict({ healthy: false }, { code: "vendor_offline", severity: "warning" }), "At risk");
  assert.equal(verdict({ healthy: false }, { code: "data_unreadable" }), "Data unavailable");
});

test("a command comes from the finding's arguments, which are quoted, and never from its text", () => {
  assert.equal(commandOf(ADVICE), undefined);
  const args = commandOf({ ...ADVICE, command: ["disk", "drain", "/mnt/it's $(id)"] }) ?? [];
  const command = runnableCommand(args, { access_key: "root", region: "us-east-1" }, "http://oak:9001");
  assert.ok(
    command.endsWith(`ullage admin --endpoint http://oak:9001 disk drain '/mnt/it'\\''s $(id)'`),
    command,
  );
});

test("a command that skips a confirmation or contains a control character is not offered for pasting", () => {
  for (const last of ["--yes", "--force", "oak\u0003id"])
    assert.equal(commandOf({ ...ADVICE, command: ["vendor", "remove", last] }), undefined);
});

test("each finding is shown once, under its cause, and the most severe group is first", () => {
  const finding = (code: string, caused_by: string | null = null) => ({ ...ADVICE, code, caused_by });
  const groups = groupsOf([
    finding("data_on_last_copy", "disk_failed"),
    finding("space_low"),
    finding("disk_failed"),
    finding("class_degraded", "not_listed"),
    finding("disk_failed"),
  ]);
  assert.deepEqual(
    groups.map(({ cause, consequences }) => [cause, ...consequences].map((it) => it.code).join()),
    ["disk_failed", "disk_failed,data_on_last_copy", "space_low", "class_degraded"],
  );
});

test("a cause that leaves the store healthy is not blamed for the consequences of another", () => {
  const offline = { ...ADVICE, code: "vendor_offline" };
  const groups = groupsOf([
    { ...ADVICE, code: "data_on_last_copy", caused_by: "vendor_offline" },
    { ...offline, unhealthy: true },
    offline,
  ]);
  assert.deepEqual(
    groups.map(({ cause, consequences }) => `${cause.unhealthy} ${consequences.length}`),
    ["true 1", "false 0"],
  );
});

test("the join command accepts common address forms and rejects invalid input", () => {
  const command = (changes: Partial<NewVendor>) =>
    joinCommand({
      name: "oak",
      address: "oak",
      region: "",
      zone: "",
      data: "/a",
      device: "/b",
      capacity: "",
      ...changes,
    })("token");
  assert.doesNotMatch(command({}), /--listen|--zone|capacity/);
  assert.match(command({ address: " https://oak.example/ " }), /--advertise=oak\.example:9320 /);
  assert.match(command({ address: "fd00::5" }), /--advertise='\[fd00::5\]:9320'.*--listen='\[::\]:9320'/s);
  assert.throws(() => command({ address: "oak:70000" }), /not a valid address/);
  assert.throws(() => command({ device: "~/disk" }), /absolute path/);
  assert.throws(() => command({ device: "/a,b" }), /comma/);
  assert.throws(() => command({ capacity: "much" }), /not a valid size/);
});
