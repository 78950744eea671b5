// Stands in front of a store's admin port and replaces the console's files by others. The headers stay the store's,
// and with them its content security policy.

import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { pipeline } from "node:stream";

/** Listens on loopback; on any free port if `port` is 0. `files` is asked whenever the page is loaded. */
export async function startProxy(store: string, port: number, files: () => Promise<Map<string, Buffer>>) {
  let built = await files();
  const server = createServer(async (asked, answer) => {
    const name = asked.url?.replace(/^\/console\//, "") || "index.html";
    try {
      if (name === "index.html") built = await files();
    } catch (error) {
      answer.writeHead(500, { "content-type": "text/plain" }).end(String(error));
      return;
    }
    const file = built.get(name);
    if (file) delete asked.headers["if-none-match"];
    const onward = request(
      store,
      { path: asked.url, method: asked.method, headers: asked.headers, agent: false },
      (got) => {
        if (file) {
          got.resume();
          answer
            .writeHead(200, { ...got.headers, "content-length": file.length, "cache-control": "no-store" })
            .end(file);
        } else {
          pipeline(got, answer.writeHead(got.statusCode ?? 502, got.headers), () => onward.destroy());
        }
      },
    );
    onward.on("error", () => answer.destroy());
    answer.on("close", () => onward.destroy());
    asked.pipe(onward);
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    stop: () => {
      server.close();
      server.closeAllConnections();
    },
  };
}
