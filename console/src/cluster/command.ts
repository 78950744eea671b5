// Commands that are offered for pasting into a shell.

const DEFAULT_ENDPOINT = "http://127.0.0.1:9001";

/** An `ullage admin` command for the store whose console is at `origin`. */
export function withEndpoint(command: string, origin: string): string {
  return origin === DEFAULT_ENDPOINT ? command : `${command} --endpoint ${quoted(origin)}`;
}

/** One word of a POSIX shell. */
export function quoted(text: string): string {
  return /^[\w./:,=-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
