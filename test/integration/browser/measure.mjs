#!/usr/bin/env node
// measure.mjs URL [SECONDS] measures the web page of an open cluster in Chromium: the time to its first useful paint,
// and the memory of a tab that stays open for SECONDS (300). `STAY=1 make bench BENCH=page` prints such a URL.

import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";

const [url, seconds = "300"] = process.argv.slice(2);
if (!URL.canParse(url) || !(Number(seconds) > 0)) {
  console.error("usage: test/integration/browser/measure.mjs http://HOST:PORT [SECONDS]");
  process.exit(2);
}
const here = fileURLToPath(new URL(".", import.meta.url));
if (!existsSync(`${here}node_modules`)) execFileSync("npm", ["ci", "--silent", "--ignore-scripts"], { cwd: here, stdio: "inherit" });
const { chromium } = await import("@playwright/test");
const { launchOptions } = await import("./chromium.mjs");

/** A view is useful once it has all of these elements. */
const views = {
  overview: { hash: "#/", useful: [".counts", ".problems, .calm", "canvas[role=img], .agent-tile"] },
  tasks: { hash: "#/tasks", useful: ["tbody [data-row]"] },
  agents: { hash: "#/agents", useful: ["tbody [data-row]"] },
};
const rounds = 5;
const samples = 10;

const browser = await chromium.launch(launchOptions);
const print = (...cells) => console.log(cells.map((cell) => String(cell).padStart(14)).join(""));

/** firstPaint opens a view with an empty cache, and returns the ms from the navigation until its useful frame is drawn. */
async function firstPaint({ hash, useful }) {
  const page = await browser.newPage();
  await page.addInitScript((selectors) => {
    window.painted = new Promise((resolve) => {
      const check = () => {
        // A timer that is set during a frame fires after that frame is drawn.
        if (selectors.every((s) => document.querySelector(s))) setTimeout(() => resolve(performance.now()));
        else requestAnimationFrame(check);
      };
      requestAnimationFrame(check);
      setTimeout(() => resolve(Infinity), 60_000);
    });
  }, useful);
  await page.goto(new URL(hash, url).href, { waitUntil: "commit" });
  const ms = await page.evaluate(() => window.painted);
  await page.close();
  return Math.round(ms);
}

print("useful paint", "first, ms", "median, ms", "slowest, ms");
for (const [name, view] of Object.entries(views)) {
  const times = [];
  for (let i = 0; i < rounds; i++) times.push(await firstPaint(view));
  const sorted = times.toSorted((a, b) => a - b);
  print(name, times[0], sorted[rounds >> 1], sorted.at(-1));
}

const page = await browser.newPage();
page.on("pageerror", (error) => console.error(`the page has failed: ${error.stack}`));
const tab = await page.context().newCDPSession(page);
const system = await browser.newBrowserCDPSession();

/** rendererMB returns the resident memory of the largest renderer without its mapped files, which all tabs share. */
async function rendererMB() {
  const { processInfo } = await system.send("SystemInfo.getProcessInfo");
  const kB = ({ id }) => Number(readFileSync(`/proc/${id}/status`, "utf8").match(/RssAnon:\s*(\d+)/)?.[1] ?? 0);
  return Math.round(Math.max(...processInfo.filter((p) => p.type === "renderer").map(kB)) / 1000);
}

// The tab visits each view between two samples, and spends most of its time on the overview.
console.log();
print("open for, s", "JS heap, MB", "DOM nodes", "listeners", "process, MB");
await page.goto(url);
const start = Date.now();
for (let i = 1; i <= samples; i++) {
  for (const { hash, useful } of [views.tasks, views.agents, views.overview]) {
    await page.evaluate((to) => location.replace(to), hash);
    await page.waitForFunction((selectors) => selectors.every((s) => document.querySelector(s)), useful);
    await pause((Number(seconds) * 1000) / samples / 5);
  }
  await pause(Math.max(0, start + (i * Number(seconds) * 1000) / samples - Date.now()));
  await tab.send("HeapProfiler.collectGarbage");
  const { usedSize } = await tab.send("Runtime.getHeapUsage");
  const { nodes, jsEventListeners } = await tab.send("Memory.getDOMCounters");
  print(Math.round((Date.now() - start) / 1000), (usedSize / 1e6).toFixed(1), nodes, jsEventListeners, await rendererMB());
}
await browser.close();
