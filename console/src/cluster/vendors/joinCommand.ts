// Builds the shell command that joins an invited server to the cluster.

import { parseBytes } from "../../format.ts";
import { quoted } from "../command.ts";

const DEFAULT_PORT = "9320";

/** Raw form input. `region`, `zone` and `capacity` may be empty. */
export type NewVendor = Record<
  "name" | "address" | "region" | "zone" | "data" | "device" | "capacity",
  string
>;

/**
 * Returns a function that builds the command for a token. Throws on invalid settings, so call it before creating
 * the token.
 */
export function joinCommand(vendor: NewVendor): (token: string) => string {
  const [data, device] = [absolutePath(vendor.data), absolutePath(vendor.device)];
  if (!vendor.name.trim()) throw new Error("Enter a name for the vendor.");
  if (/[,;]/.test(device))
    throw new Error("The path of the storage directory cannot contain a comma or semicolon.");
  // The token file is outside the data directory, because a new agent requires that directory to be empty.
  const tokenFile = `${data}.join-token`;
  const flags = Object.entries({
    name: vendor.name.trim(),
    ...addresses(vendor.address.trim()),
    region: vendor.region.trim(),
    zone: vendor.zone.trim(),
    data,
    device: vendor.capacity.trim() ? `${device},capacity=${parseBytes(vendor.capacity)}` : device,
    "join-token-file": tokenFile,
  }).flatMap(([flag, value]) => (value ? `--${flag}=${quoted(value)}` : []));
  return (token) =>
    [
      `mkdir -p ${quoted(data)} ${quoted(device)}`,
      `(umask 077; echo ${quoted(token)} > ${quoted(tokenFile)})`,
      ["ullage vendor-agent", ...flags].join(" \\\n  "),
    ].join(" &&\n");
}

function absolutePath(input: string): string {
  const path = input.trim().replace(/\/+$/, "");
  if (!path.startsWith("/"))
    throw new Error(`“${input}” is not an absolute path. Enter a path such as /srv/ullage.`);
  return path;
}

function addresses(input: string): { advertise: string; listen: string } {
  const isBareIpv6 = /^[\da-f]*(:[\da-f]*){2,}$/i.test(input);
  const match = /^(?:https:\/\/)?([\w.-]+|\[[\da-f:.]+\])(?::(\d+))?\/?$/i.exec(
    isBareIpv6 ? `[${input}]` : input,
  );
  const [, host, port = DEFAULT_PORT] = match ?? [];
  if (!host || Number(port) < 1 || Number(port) > 65535) {
    throw new Error(
      `“${input}” is not a valid address. Enter an address such as store-5.example.org or 10.0.0.5:9320.`,
    );
  }
  const listen = `${host.startsWith("[") ? "[::]" : "0.0.0.0"}:${port}`;
  return { advertise: `${host}:${port}`, listen: listen === `0.0.0.0:${DEFAULT_PORT}` ? "" : listen };
}
