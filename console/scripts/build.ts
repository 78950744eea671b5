// Builds dist/. With --check, it writes nothing and fails if dist/ is out of date.

import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { bundle, ROOT } from "./bundle.ts";

mkdirSync(join(ROOT, "dist"), { recursive: true });
for (const [name, content] of await bundle({ minify: true })) {
  const path = join(ROOT, "dist", name);
  // Skip unchanged files, because a new modification time makes cargo rebuild the gateway.
  if (existsSync(path) && content.equals(readFileSync(path))) continue;
  if (process.argv.includes("--check")) {
    console.error(`console/dist/${name} is out of date: run \`make console\` and commit it`);
    process.exitCode = 1;
  } else {
    writeFileSync(path, content);
    console.log(`dist/${name}: ${content.length} bytes`);
  }
}
