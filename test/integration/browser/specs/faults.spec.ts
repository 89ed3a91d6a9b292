// What the pages say while a master or an agent is lost, a volume moves, or an image can't be pulled.

import type { Page } from "@playwright/test";
import { act, button, cluster, control, expect, heading, link, logIn, mezzo, open, row, section, tab, test, unique } from "./fixtures";
import { down, problem, quick, sh, spareAgent, up, visit } from "./project";

const status = (page: Page) => page.locator(".page-title");

/** isolate cuts an agent off from all machines, until the fault "heal". */
const isolate = (host: string) => fetch(`${cluster.control}/isolate-${host}`);

/** database deploys a service whose volume is on an agent, and which may move. */
async function database(project: string, host: string): Promise<void> {
  const db = { command: sh("test -e /data/rows || echo $RANDOM-rows >/data/rows; cat /data/rows; exec sleep 9999"), volumes: ["data:/data"] };
  await up(project, { db: { ...db, deploy: { ...quick, placement: { constraints: [`node.hostname == ${host}`] } } } });
  await up(project, { db });
}

test("the list of masters and the overview follow a failover", async ({ page, expected }) => {
  test.skip(cluster.masters.length < 3, "a failover needs three masters");
  expected.push(/status of 50[23]|net::ERR_/);
  await logIn(page, "test");
  await section(page, "Masters");
  const main = page.getByRole("main");
  const former = await control("leader");
  await expect(row(page, former)).toContainText("leader");
  await expect(main).toContainText("survives the loss of 1 master");
  try {
    const next = await control("kill-leader");
    await expect(row(page, next)).toContainText("leader");
    await expect(row(page, former)).toContainText("unreachable");
    await expect(main).toContainText("needs all voters that still work");
    await link(await problem(page, former), /is unreachable/).click();
    await expect(heading(page)).toContainText(former);
  } finally {
    await control("heal");
  }
  await expect(status(page)).toContainText("follows");
  await expect(await problem(page, former)).toHaveCount(0);
  await expect(page.getByText("The web UI keeps trying")).toHaveCount(0);
});

test("nothing on a silent agent looks well, until the agent returns", async ({ page, expected }) => {
  expected.push(/status of 50[23]|WebSocket connection/);
  const [project, host] = [unique("silent"), await spareAgent()];
  await database(project, host);
  await logIn(page, "test");
  const main = page.getByRole("main");
  try {
    await isolate(host);
    await expect(await problem(page, new RegExp(`^${host} (does not answer|is disconnected|is unreachable)`))).toBeVisible();
    await expect(await problem(page, `${project}/db is down`)).toContainText(`its machine ${host} does not answer`);
    await visit(page, `services/bob/${project}/db`);
    await expect(main).toContainText("0 of 1 ready");
    await expect(row(page, "db.1")).toContainText(/unknown|unreachable/);
    await tab(page, "Logs");
    await expect(main).toContainText(`New output is missing from db.1 on ${host}`);
    await open(page, "Tasks", project);
    await expect(status(page)).toContainText(/unknown|unreachable/);
    await expect(link(page, "Terminal")).toHaveCount(0);
    await tab(page, "Files");
    await expect(main).toContainText(new RegExp(`This path can't be read.*(${host} does not answer|does not answer|can't reach)`));
  } finally {
    await control("heal");
  }
  await expect(status(page)).toContainText("running");
  await expect(page.getByRole("table", { name: "files" })).toBeVisible();
  await expect(await problem(page, project)).toHaveCount(0);
  await down(project);
});

test("a lost agent's replica is replaced, and its volume is lost until it returns", { tag: "@long" }, async ({ page }) => {
  const [project, host] = [unique("lost"), await spareAgent()];
  await database(project, host);
  const spread = unique("spread");
  await up(spread, { web: { deploy: { ...quick, replicas: 2 } } });
  await logIn(page, "test");
  const main = page.getByRole("main");
  try {
    await isolate(host);
    await link(await problem(page, new RegExp(`^${host} is unreachable`)), /is unreachable/).click();
    await expect(main).toContainText("If the machine is lost for good");
    await visit(page, `services/bob/${spread}/web`);
    await expect(main).toContainText("2 of 2 ready");
    await expect(row(page, host).filter({ hasText: "ready" })).toHaveCount(0);
    await open(page, "Volumes", `${project}_data`);
    await expect(main).toContainText("The data is only on that machine");
  } finally {
    await control("heal");
  }
  await expect(main).not.toContainText("The data is only on that machine");
  await visit(page, `services/bob/${project}/db`);
  await expect(status(page)).toContainText("healthy");
  await down(project);
  await down(spread);
});

test("a drain moves a volume with its data, and the pages follow it", async ({ page }) => {
  const [project, host] = [unique("move"), await spareAgent()];
  const other = host === "a1" ? "a2" : "a1";
  await database(project, host);
  const rows = await mezzo("bob", "exec", `${project}/db`, "cat", "/data/rows");
  await logIn(page, "test");
  const main = page.getByRole("main");
  await open(page, "Agents", host);
  try {
    await act(page, "Drain", "mezzo drain", async (dialog) => {
      await expect(dialog.getByRole("listitem").filter({ hasText: `${project}_data` }).last()).toContainText(`moves to ${other}`);
      await dialog.getByLabel("jobs may finish").fill("1"); // those of other tests
    });
    await expect(status(page)).toContainText("drained");
    await expect(main).not.toContainText("Data is still moving");
    await open(page, "Volumes", `${project}_data`);
    await expect(page.getByRole("definition").getByRole("link", { name: other })).toBeVisible();
    await expect(page.getByRole("table", { name: "old copies" })).toContainText(host);
    await visit(page, `services/bob/${project}/db`);
    await expect(status(page)).toContainText("healthy");
    await row(page, other).getByRole("link").first().click();
    await tab(page, "Files");
    await link(page, "container").click();
    await link(page, "data/").click();
    await link(page, "rows").click();
    await expect(main.locator("pre")).toHaveText(rows);
  } finally {
    await mezzo("test", "agents", "reactivate", host);
  }
  await open(page, "Agents", host);
  await expect(button(page, "Drain")).toBeVisible();
  await down(project);
});

test("an image that can't be pulled is named as the cause, while the old release keeps running", async ({ page }) => {
  const project = unique("pull");
  const image = "127.0.0.1:1/shop/api:2"; // nothing listens there, on the agent's own loopback
  await up(project, { api: {} });
  await logIn(page, "bob");
  await up(project, { api: { image } }, "-d");
  const main = page.getByRole("main");
  await visit(page, `services/bob/${project}/api`);
  await expect(main.locator(".notice").filter({ hasText: "connection refused" }).first()).toContainText("shop/api");
  await expect(main).toContainText("1 of 1 ready");
  await expect(main).not.toContainText("`");
  await expect(link(page, /^See what/)).toHaveCount(0); // no task has printed anything
  await visit(page, `services?q=${project}`);
  await expect(row(page, project)).toContainText("connection refused");
  await down(project);
});
