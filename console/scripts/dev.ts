// A development server that proxies a running store and rebuilds the console from source on each page load.

import { bundle } from "./bundle.ts";
import { startProxy } from "./proxy.ts";

const [store, port = "0"] = process.argv.slice(2);
if (!store?.startsWith("http://")) {
  console.error(
    "usage: npm run dev -- ADMIN_URL [PORT], for example: npm run dev -- http://127.0.0.1:9001 9002",
  );
  process.exit(2);
}
const { url } = await startProxy(store, Number(port), () => bundle({ minify: false }));
console.log(`${url}/console/`);
