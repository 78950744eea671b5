// The shell command by which an invited server joins.

import { parseBytes } from "../../format";
import { quoted } from "../command";

const DEFAULT_PORT = "9320";

/** As typed. `region`, `zone` and `capacity` may be empty. */
export type NewVendor = Record<
  "name" | "address" | "region" | "zone" | "data" | "device" | "capacity",
  string
>;

/** Throws if the settings cannot work, so before a token is made for them. The result gives the command for a token. */
export function joinCommand(vendor: NewVendor): (token: string) => string {
  const [data, device] = [folder(vendor.data), folder(vendor.device)];
  if (!vendor.name.trim()) throw new Error("Give the vendor a name.");
  if (/[,;]/.test(device))
    throw new Error("The folder for copies cannot have a comma or semicolon in its path.");
  // Beside the folder: a new agent refuses one that has files.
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

function folder(typed: string): string {
  const path = typed.trim().replace(/\/+$/, "");
  if (!path.startsWith("/")) throw new Error(`“${typed}” is not a folder's full path, like /srv/ullage.`);
  return path;
}

function addresses(typed: string): { advertise: string; listen: string } {
  const isBareIpv6 = /^[\da-f]*(:[\da-f]*){2,}$/i.test(typed);
  const match = /^(?:https:\/\/)?([\w.-]+|\[[\da-f:.]+\])(?::(\d+))?\/?$/i.exec(
    isBareIpv6 ? `[${typed}]` : typed,
  );
  const [, host, port = DEFAULT_PORT] = match ?? [];
  if (!host || Number(port) < 1 || Number(port) > 65535) {
    throw new Error(`“${typed}” is not an address. Write it like store-5.example.org or 10.0.0.5:9320.`);
  }
  const listen = `${host.startsWith("[") ? "[::]" : "0.0.0.0"}:${port}`;
  return { advertise: `${host}:${port}`, listen: listen === `0.0.0.0:${DEFAULT_PORT}` ? "" : listen };
}
