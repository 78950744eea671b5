// Bundles src/ in memory. The output is reproducible: it depends only on the sources and the lock file.

import { readFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { build } from "esbuild";

/** The console/ directory. */
export const ROOT = dirname(import.meta.dirname);

/** Returns the content of each file of dist/, keyed by file name. */
export async function bundle({ minify }: { minify: boolean }): Promise<Map<string, Buffer>> {
  const { outputFiles } = await build({
    absWorkingDir: ROOT,
    entryPoints: { app: "src/main.tsx" },
    outdir: "dist",
    bundle: true,
    format: "esm",
    target: ["chrome111", "firefox115", "safari16.4"],
    banner: { js: await licences() },
    minify,
    write: false,
  });
  const files = new Map<string, Buffer>(
    outputFiles.map((file) => [basename(file.path), Buffer.from(file.contents)]),
  );
  for (const name of ["index.html", "icon.svg"]) files.set(name, await readFile(join(ROOT, "src", name)));
  return files;
}

/** Returns a banner comment with the licence of each bundled package. */
async function licences(): Promise<string> {
  const { dependencies } = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8"));
  let text = "/*! The Ullage console, Apache-2.0. It includes:\n";
  for (const [name, version] of Object.entries(dependencies)) {
    text += `\n${name} ${version}\n\n${await readFile(join(ROOT, "node_modules", name, "LICENSE"), "utf8")}`;
  }
  return `${text}*/`;
}
