// A connection between browser and store that fails when a test says so.

import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import type { Page } from "playwright-core";
import { type Target, visit } from "../harness";

export interface Passing {
  method: string;
  query: URLSearchParams;
  /** 0 if it is no part. */
  part: number;
}

export interface Line {
  /** What happens to a request. One that is held goes on at `release`. */
  fault?: (passing: Passing) => "cut" | "hold" | "lose the answer" | false;
  /** Ends all faults. */
  release: () => void;
  /** The requests that are held. */
  held: (() => void)[];
  /** The number of each part, each time that the store took it. */
  parts: number[];
}

export async function visitOverLine(
  store: Target,
  route: string,
  steps: (page: Page, line: Line) => Promise<void>,
): Promise<void> {
  const line: Line = {
    held: [],
    parts: [],
    release: () => {
      line.fault = undefined;
      for (const pass of line.held.splice(0)) pass();
    },
  };
  const server = createServer((incoming, outgoing) => {
    const { method = "GET", headers } = incoming;
    const url = new URL(store.adminUrl + incoming.url);
    const part = Number(url.searchParams.get("partNumber"));
    const fault = line.fault?.({ method, query: url.searchParams, part });
    const cut = () => incoming.socket.destroy();
    const pass = () => {
      const onward = request(url, { method, headers, agent: false }, (answer) => {
        if (part && answer.statusCode === 200) line.parts.push(part);
        if (fault === "lose the answer") cut();
        else answer.on("error", cut).pipe(outgoing.writeHead(answer.statusCode ?? 502, answer.headers));
      });
      outgoing.on("close", () => onward.destroy());
      incoming.pipe(onward.on("error", cut));
    };
    if (fault === "cut") cut();
    else if (fault === "hold") line.held.push(pass);
    else pass();
  });
  // An idle connection that ends as the browser takes it would be a fault that no test asked for.
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1"), "listening");
  const adminUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  try {
    await visit({ ...store, adminUrl }, route, (page) => steps(page, line));
  } finally {
    server.close();
    server.closeAllConnections();
  }
}
