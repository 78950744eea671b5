// Builds commands for the user to paste into a POSIX shell.

import type { Session } from "../api/session.ts";

const DEFAULT_ENDPOINT = "http://127.0.0.1:9001";
/** The console does not know the secret key. Prompting also keeps it out of the shell's history. */
const READ_SECRET_KEY = `"$(bash -c 'read -rsp "Secret key: " key; echo >&2; echo "$key"')"`;

/** Returns `ullage admin` with these arguments, in a form that runs in a shell without any Ullage or AWS configuration. */
export function runnableCommand(
  args: string[],
  session: Pick<Session, "access_key" | "region">,
  origin: string,
): string {
  const lines = [
    `AWS_REGION=${quoted(session.region)} AWS_ACCESS_KEY_ID=${quoted(session.access_key)}`,
    `AWS_SECRET_ACCESS_KEY=${READ_SECRET_KEY}`,
    [withEndpoint("ullage admin", origin), ...args.map(quoted)].join(" "),
  ];
  return lines.join(" \\\n  ");
}

/** Directs an `ullage admin` command at the gateway that serves the console at `origin`. */
export function withEndpoint(command: string, origin: string): string {
  return origin === DEFAULT_ENDPOINT ? command : `${command} --endpoint ${quoted(origin)}`;
}

/** Quotes `text` as a single shell word, if it needs quoting. */
export function quoted(text: string): string {
  return /^[\w./:,=-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
