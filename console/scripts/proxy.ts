// A reverse proxy for a store's admin port that substitutes the console's files. It keeps the store's response
// headers, so the real content security policy applies.

import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { pipeline } from "node:stream";

/** Listens on loopback, on a free port if `port` is 0. Calls `files` on each page load. */
export async function startProxy(store: string, port: number, files: () => Promise<Map<string, Buffer>>) {
  let built = await files();
  const server = createServer(async (incoming, outgoing) => {
    const name = incoming.url?.replace(/^\/console\//, "") || "index.html";
    try {
      if (name === "index.html") built = await files();
    } catch (error) {
      outgoing.writeHead(500, { "content-type": "text/plain" }).end(String(error));
      return;
    }
    const file = built.get(name);
    if (file) delete incoming.headers["if-none-match"];
    const upstream = request(
      store,
      { path: incoming.url, method: incoming.method, headers: incoming.headers, agent: false },
      (response) => {
        if (file) {
          response.resume();
          outgoing
            .writeHead(200, {
              ...response.headers,
              "content-length": file.length,
              "cache-control": "no-store",
            })
            .end(file);
        } else {
          pipeline(response, outgoing.writeHead(response.statusCode ?? 502, response.headers), () =>
            upstream.destroy(),
          );
        }
      },
    );
    upstream.on("error", () => outgoing.destroy());
    outgoing.on("close", () => upstream.destroy());
    incoming.pipe(upstream);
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
