// These specs need no cluster. A scripted master gives the page what a real one rarely does: 5,000 agents,
// silence, or troubles that need cgroups v2.

import { execFileSync } from "node:child_process";
import { expect } from "@playwright/test";
import { href, parse } from "../../../../ui/src/lib/address";
import { shell } from "../../../../ui/src/lib/format";
import { accessible } from "./axe";
import { test } from "./master";

const size = { cpus: 4, mem_bytes: 2 ** 32 };
const agent = (host: string) => ({ id: host, host, state: "active", total: size, allocated: size, tasks: 1 });
const list = (...hosts: string[]) => ({ items: hosts.map(agent), total: hosts.length, states: { active: hosts.length } });

test("hostile names survive links, and add nothing to a command", () => {
  for (const name of ["a b", "a/b?c#d", "%2F", "it's", "$(id)`id`", "\\'; id #", "*", "~", "é", ""]) {
    const { path, query } = parse(href(["tasks", name, "logs"], { q: name }));
    expect([...path, query.get("q") ?? ""]).toEqual(["tasks", name, "logs", name]);
    expect(execFileSync("sh", ["-c", shell("printf", "<%s>", name)], { encoding: "utf8" })).toBe(`<${name}>`);
  }
  expect(shell("a\x03\nid")).toBe("'a??id'");
});

test("the keyboard filters a list and opens a row, and the address keeps the filter", async ({ page, master }) => {
  master.answers.agents = list("n1", "n2");
  await page.goto(master.url);
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Overview");
  await page.keyboard.type("ga");
  await expect(page.getByRole("row")).toHaveCount(3);
  await page.keyboard.type("fjk");
  await expect.poll(() => master.query.getAll("get").join()).toContain("q=jk");
  await page.reload();
  await expect(page.getByRole("searchbox")).toHaveValue("jk");
  await expect(page.getByRole("row")).toHaveCount(3);
  await page.keyboard.type("jj\n");
  await expect(page).toHaveURL(/#\/agents\/n2$/);
});

test("a silent master leaves the rows, is announced, and is resumed", async ({ page, master }) => {
  await page.clock.install();
  master.answers.agents = list("before");
  await page.goto(`${master.url}#/agents`);
  await expect(page.getByRole("link", { name: "before" })).toBeVisible();
  const announced = async () => {
    await page.clock.fastForward(5000);
    return page.getByText("shows the cluster as it was").isVisible();
  };

  master.silent = true;
  await expect.poll(announced, { intervals: [20] }).toBe(true);
  await expect(page.getByRole("link", { name: "before" })).toBeVisible();
  await expect.poll(() => master.query.getAll("have")).toEqual(["agents"]);

  master.silent = false;
  master.answers.agents = list("after");
  master.send();
  await expect(page.getByRole("link", { name: "after" })).toBeVisible();
  await expect(page.getByText("shows the cluster as it was")).toBeHidden();
});

test("a click on the map of 5,000 agents opens the sick one", async ({ page, master }) => {
  const ids = Array.from({ length: 5000 }, (_, i) => `n${i}`);
  const load = ids.map((_, i) => i % 100);
  const states = ids.map((id) => (id === "n3210" ? "s" : "a")).join("");
  master.answers = {
    overview: { agents: { active: 4999, sick: 1 }, tasks: {}, frameworks: {}, services: {} },
    map: { layout: "1", states, cpu_used: load, cpu_allocated: load, mem_used: load, mem_allocated: load },
    "map/layout": { layout: "1", ids, hosts: ids },
  };
  await page.goto(master.url);
  await expect(page.getByRole("link", { name: "1 sick" })).toBeVisible();
  const map = page.getByRole("img", { name: "Map of 5,000 agents" });
  const position = await map.evaluate((canvas: HTMLCanvasElement) => {
    const pixels = canvas.getContext("2d")?.getImageData(0, 0, canvas.width, canvas.height).data ?? new Uint8Array();
    const red = pixels.findIndex((value, i) => i % 4 === 0 && value > 200 && pixels[i + 2] < 100) / 4;
    return { x: (red % canvas.width) + 2, y: Math.floor(red / canvas.width) + 2 };
  });
  await map.click({ position });
  await expect(page).toHaveURL(/#\/agents\/n3210$/);
});

test("the overview leads to what slows a machine, to a memory kill, and to a lost master", async ({ page, master }) => {
  const hog = { kind: "task", id: "hog-1", name: "hog", framework: "f" };
  const slow = { kind: "agent_slow", title: "n1 is slow", detail: "hog uses 3 CPUs.", target: { kind: "agent", id: "n1" }, cause: hog };
  const voter = (address: string, state: string) => ({ address, state, leads: state === "leader", votes: true, quorum: 2 });
  const none = { events: [], may: [], labels: [], others: [], addresses: [], attributes: [], executors: [], reservations: [] };
  const task = { ...none, ...hog, state: "running", allocated: size, mem_limit_bytes: 2 ** 30, cpu_limit: 3 };
  master.answers = {
    attention: {
      kinds: {},
      problems: [{ kind: "master", title: "m3 is unreachable", critical: true, target: { kind: "master", id: "m3:5050" } }, slow],
    },
    masters: { items: [voter("m1:5050", "leader"), voter("m2:5050", "follows"), { ...voter("m3:5050", "unreachable"), problem: "silent" }] },
    agent: { ...none, ...agent("n1"), offered: {}, slow, events: [{ time: new Date(), what: "failed", bad: true, about: hog }] },
    tasks: list(),
    task: {
      ...task,
      used: { throttled: 0.6, io: { in_bytes: 0, out_bytes: 2 ** 30, in_rate: 0, out_rate: 2 ** 20 } },
      stall: { resource: "io", message: "It waits for disks, because of backup.", cause: { ...hog, id: "backup-1", name: "backup" } },
    },
  };
  const main = page.getByRole("main");
  await page.goto(master.url);
  await page.getByRole("link", { name: "n1 is slow" }).click();
  await expect(main).toContainText("uses 3 CPUs");
  await accessible(page);
  await page.getByRole("link", { name: "Open hog" }).click();
  await expect(main).toContainText("Its CPU limit stops it in 60% of all periods");
  await expect(main).toContainText(/1\sGiB written \(1\sMiB\/s\)/);
  await expect(page.getByRole("link", { name: "Open backup" })).toHaveAttribute("href", /backup-1/);
  master.answers.task = { ...task, state: "failed", memory_killed: true, used: { peak_mem_bytes: 2 ** 30 } };
  master.send();
  await expect(main).toContainText(/Killed for lack of memory.*It reached its limit of 1\sGiB/);

  await page.getByRole("link", { name: "Overview" }).first().click();
  await page.getByRole("link", { name: "m3 is unreachable" }).click();
  await expect(main).toContainText(/needs all voters that still work.*mezzo agents rm m3:5050/);
  await accessible(page);
});

test("updates and navigation leave no nodes, listeners or streams behind", async ({ page, context, master }) => {
  const times = Array.from({ length: 360 }, (_, i) => 1e9 + 10 * i);
  master.answers.history = { times, cpu_used: times, cpu_allocated: times };
  master.answers.agents = list();
  await page.goto(master.url);
  const devtools = await context.newCDPSession(page);
  let round = 0;
  const tour = async (rounds: number) => {
    for (const end = round + rounds; round < end; round++) {
      master.answers.agents = list(...Array.from({ length: 20 }, (_, i) => `n${round}-${i}`));
      await page.evaluate((hash) => location.replace(hash), `#/agents?q=${round}`);
      await page.getByText(`n${round}-19`).waitFor();
      await page.evaluate(() => location.replace("#/"));
      await page.locator("canvas").first().waitFor();
    }
    await devtools.send("HeapProfiler.collectGarbage");
    return devtools.send("Memory.getDOMCounters");
  };
  const before = await tour(2);
  const after = await tour(8);
  // One leaked list has 500 nodes, and each leaked chart has several listeners.
  expect(after.nodes).toBeLessThan(before.nodes + 1000);
  expect(after.jsEventListeners).toBeLessThan(before.jsEventListeners + 60);
  await expect.poll(() => master.streams.size).toBe(1);
});

test("a project shows a stalled replica with its neighbour, and the list of services shows what is unknown", async ({ page, master }) => {
  const replicas = [{ id: "db-1", slot: 1, version: 1, state: "TASK_RUNNING", ready: true, agent_id: "n1", host: "n1" }];
  const next = { cpus: 0.1, mem_mb: 64, automatic: true }; // smaller than the running task
  const db = { name: "db", mode: "replicated", version: 1, state: "healthy", desired: 1, ready: 1, size: next, tasks: replicas };
  const report = { name: "report", mode: "job", version: 1, state: "scheduled", last_outcome: "failed" };
  const stall = { message: "It waits for disks, because of backup.", cause: { kind: "task", id: "backup-1", name: "backup", framework: "f" } };
  const task = { id: "db-1", name: "shop/db", framework: "f", agent: "n1", service: "db", slot: 1, state: "running", allocated: size, stall };
  const project = { team: "ann", name: "shop", framework_id: "f", services: [db, report] };
  master.answers = {
    me: { teams: ["ann"], may: ["manage_services"] },
    "/services": { projects: [project], unknown_teams: ["bob"] },
    tasks: { items: [task] },
  };
  const main = page.getByRole("main");
  await page.goto(`${master.url}#/services`);
  await expect(main).toContainText(/incomplete.*don't answer: bob/);
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await expect(page.locator(".page-title")).toContainText("last run failed");
  await expect(main).toContainText("db.1 is stalled");
  await expect(page.getByRole("link", { name: "Open backup" })).toHaveAttribute("href", /backup-1/);
  await page.getByRole("link", { name: "db", exact: true }).click();
  await expect(page.getByRole("table", { name: "replicas" })).toContainText("stalled");
  await page.getByRole("button", { name: "Scale" }).click();
  await page.getByRole("dialog").getByLabel("Replicas").fill("0");
  await expect(page.getByRole("dialog")).toContainText(/frees 4 CPUs, 4\sGiB memory/);
  await page.goto(`${master.url}#/tasks`);
  await expect(page.getByRole("row").filter({ hasText: "shop/db" })).toContainText(/because of backup.*stalled/);
});

test("the overview and the list of agents show what is borrowed and idle, and what preemptions have cost", async ({ page, master }) => {
  const nothing = { cpus: 0, mem_bytes: 0 };
  const borrowed = { cpus: 2.5, mem_bytes: 2 ** 29 };
  const lender = { ...agent("lender"), used: { cpus: 3, mem_bytes: 2 ** 31 }, borrowed, idle: { cpus: 0.5, mem_bytes: 2 ** 30 } };
  const items = [lender, { ...agent("busy"), borrowed: nothing, idle: nothing }, { ...agent("old"), borrowed: nothing }];
  master.answers = {
    overview: { ...lender, agents: { active: 3 }, tasks: {}, frameworks: {}, services: {}, preempted: { tasks: 2, cpu_seconds: 300 } },
    agents: { items, total: 3, states: { active: 3 } },
    attention: { problems: [], kinds: {} },
    history: { times: [1, 61], cpu_used: [1, 3], cpu_allocated: [4, 4], cpu_borrowed: [0, 2.5] },
  };
  await page.goto(master.url);
  const cpus = page.getByRole("table", { name: "resources" }).getByRole("row", { name: "CPUs" });
  await expect(cpus).toHaveText(/CPUs\s*4\s*4\s*3\s*2\.5\s*0\.5/);
  await expect(page.getByText("2 preemptions in the last hour cost 5m of CPU time")).toBeVisible();
  await accessible(page);
  await page.goto(`${master.url}#/agents`);
  await expect(page.getByRole("row", { name: "lender" })).toContainText(/2\.5 · 512\sMiB.*0\.5 · 1\sGiB/);
  await expect(page.getByRole("row", { name: "old" })).toContainText("lending off");
  await expect(page.getByRole("row", { name: "busy" })).not.toContainText("lending off");
});

test("an overdue job has that state, comes first, and says what to do", async ({ page, master }) => {
  const job = { mode: "job", version: 1, state: "scheduled", last_outcome: "succeeded", size: { cpus: 0.1, mem_mb: 64 } };
  const overdue = { since: new Date(), cause: "a run hangs", next: "run `mezzo describe shop/report`" };
  const late = { ...job, name: "report", state: "running", overdue, message: "no run has succeeded since Monday" };
  const show = (...services: object[]) => {
    master.answers["/services"] = { projects: [{ team: "ann", name: "shop", framework_id: "f", services }] };
  };
  master.answers.me = { teams: ["ann"], may: [] };
  show({ ...job, name: "backup" }, late);
  await page.goto(`${master.url}#/services/ann/shop`);
  await expect(page.locator(".page-title")).toContainText("overdue");
  const first = page.getByRole("row").filter({ hasText: /report|backup/ }).first();
  await expect(first).toContainText(/report.*overdue/);
  show(late);
  await first.getByRole("link").first().click();
  await expect(page.getByRole("alert")).toContainText(/It is overdue.*since Monday\. Next: run mezzo describe shop\/report --team=ann/);
});
