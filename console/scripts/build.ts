// Writes dist/. With --check, fails instead if dist/ is not what the sources give.

import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { bundle, ROOT } from "./bundle";

mkdirSync(join(ROOT, "dist"), { recursive: true });
for (const [name, content] of await bundle({ minify: true })) {
  const path = join(ROOT, "dist", name);
  // A file that is merely touched would make cargo build the gateway again.
  if (existsSync(path) && content.equals(readFileSync(path))) continue;
  if (process.argv.includes("--check")) {
    console.error(`console/dist/${name} is not what the sources give: run \`make console\` and commit it`);
    process.exitCode = 1;
  } else {
    writeFileSync(path, content);
    console.log(`dist/${name}: ${content.length} bytes`);
  }
}
