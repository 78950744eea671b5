// Makes the console's files from src/, in memory. The same sources and lock file give the same bytes anywhere.

import { readFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";

/** The folder console/. */
export const ROOT = fileURLToPath(new URL("..", import.meta.url));

/** The content of each file of dist/, by name. */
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

/** A comment with the licence of each package that is part of the bundle. */
async function licences(): Promise<string> {
  const { dependencies } = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8"));
  let text = "/*! The Ullage console, Apache-2.0. It includes:\n";
  for (const [name, version] of Object.entries(dependencies)) {
    text += `\n${name} ${version}\n\n${await readFile(join(ROOT, "node_modules", name, "LICENSE"), "utf8")}`;
  }
  return `${text}*/`;
}
