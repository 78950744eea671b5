// A proxy between the browser and the store, with which tests inject faults.

import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import type { Page } from "playwright-core";
import { type Target, visit } from "../harness/index.ts";

export interface ProxiedRequest {
  method: string;
  query: URLSearchParams;
  /** The part number, or 0 if the request is not an UploadPart. */
  part: number;
}

export interface FaultProxy {
  /** Chooses the fault for a request. A held request is forwarded when `release` is called. */
  fault?: (request: ProxiedRequest) => "cut" | "hold" | "drop response" | false;
  /** Stops injecting faults, and forwards the held requests. */
  release: () => void;
  /** For each held request, the function that forwards it. */
  held: (() => void)[];
  /** The part number of every UploadPart that the store accepted, including repeats. */
  parts: number[];
}

export async function visitThroughProxy(
  store: Target,
  route: string,
  steps: (page: Page, proxy: FaultProxy) => Promise<void>,
): Promise<void> {
  const proxy: FaultProxy = {
    held: [],
    parts: [],
    release: () => {
      proxy.fault = undefined;
      for (const forward of proxy.held.splice(0)) forward();
    },
  };
  const server = createServer((incoming, outgoing) => {
    const { method = "GET", headers } = incoming;
    const url = new URL(store.adminUrl + incoming.url);
    const part = Number(url.searchParams.get("partNumber"));
    const fault = proxy.fault?.({ method, query: url.searchParams, part });
    const cut = () => incoming.socket.destroy();
    const forward = () => {
      const upstream = request(url, { method, headers, agent: false }, (response) => {
        if (part && response.statusCode === 200) proxy.parts.push(part);
        if (fault === "drop response") cut();
        else response.on("error", cut).pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers));
      });
      outgoing.on("close", () => upstream.destroy());
      incoming.pipe(upstream.on("error", cut));
    };
    if (fault === "cut") cut();
    else if (fault === "hold") proxy.held.push(forward);
    else forward();
  });
  // Closing an idle connection just as the browser reuses it would inject an unintended fault.
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1"), "listening");
  const adminUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  try {
    await visit({ ...store, adminUrl }, route, (page) => steps(page, proxy));
  } finally {
    server.close();
    server.closeAllConnections();
  }
}
