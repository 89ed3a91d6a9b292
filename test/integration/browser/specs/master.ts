// A scripted master, for the specs that need no cluster.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { extname, resolve } from "node:path";
import { test as base, expect } from "@playwright/test";

const dist = resolve("../../../ui/dist");
const types: Record<string, string> = { ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml", ".html": "text/html" };

class Master {
  url = "";
  /** The answers by path, such as "agents". */
  answers: Record<string, unknown> = {};
  /** A silent master accepts connections, and sends nothing. */
  silent = false;
  /** The parameters of the latest watch. */
  query = new URLSearchParams();
  streams = new Set<ServerResponse>();

  server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? "", "http://master");
    if (pathname === "/session") return response.end("{}");
    if (pathname === "/services/commands") return response.end('{"verbs": ["scale"], "releases": []}');
    if (pathname !== "/views/watch") {
      const file = pathname.startsWith("/assets/") ? pathname : "/index.html";
      return response.setHeader("Content-Type", types[extname(file)]).end(readFileSync(dist + file));
    }
    this.query = searchParams;
    this.streams.add(response);
    response.on("close", () => this.streams.delete(response));
    this.send();
  });

  /** send writes all answers and a heartbeat. The tag of an answer is its path. */
  send(): void {
    const lines = this.query.getAll("get").flatMap((request) => {
      const tag = request.split("?")[0];
      return tag in this.answers ? [{ request, tag, status: 200, data: this.answers[tag] }] : [];
    });
    const text = [...lines, { time: new Date() }].map((line) => `${JSON.stringify(line)}\n`).join("");
    for (const stream of this.silent ? [] : this.streams) stream.write(text);
  }
}

export const test = base.extend<{ master: Master }>({
  master: async ({ page }, use) => {
    const master = new Master();
    await once(master.server.listen(0, "127.0.0.1"), "listening");
    master.url = `http://127.0.0.1:${(master.server.address() as AddressInfo).port}/`;
    const errors: Error[] = [];
    page.on("pageerror", (error) => errors.push(error));
    await use(master);
    master.server.close().closeAllConnections();
    expect(errors).toEqual([]);
  },
});
