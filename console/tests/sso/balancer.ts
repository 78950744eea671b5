// A load balancer without sticky sessions.

import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { pipeline } from "node:stream";
import { bundle } from "../../scripts/bundle.ts";
import { startProxy } from "../../scripts/proxy.ts";

/** `backend` returns the URL of the gateway for a request with the given method. */
export async function startBalancer(backend: (method?: string) => string) {
  const server = createServer((incoming, outgoing) => {
    const { url: path, method, headers } = incoming;
    const upstream = request(backend(method), { path, method, headers, agent: false }, (response) =>
      pipeline(response, outgoing.writeHead(response.statusCode ?? 502, response.headers), () =>
        upstream.destroy(),
      ),
    );
    incoming.pipe(upstream.on("error", () => outgoing.destroy()));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const files = process.env.ULLAGE_CONSOLE_DEV ? bundle({ minify: false }) : undefined;
  const proxy = files && (await startProxy(url, 0, () => files));
  return {
    url: proxy?.url ?? url,
    stop: () => {
      proxy?.stop();
      server.close().closeAllConnections();
    },
  };
}
