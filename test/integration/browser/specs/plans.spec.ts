// A dialog shows the leader's plan and saves only what was changed, and an action is offered only if the leader would accept it.

import { writeFileSync } from "node:fs";
import type { Page } from "@playwright/test";
import { accessible, act, button, cluster, expect, follower, heading, logIn, mezzo, open, run, test, unique } from "./fixtures";

const visit = async (page: Page, user: "test" | "bob" | "vic", path: string) => logIn(page, user, `${await follower()}#/${path}`);
const stateOf = async (id: string) => JSON.parse(await mezzo("bob", "queue", "wait", id, "-o", "json").catch((e) => e.stdout)).state;

test("the kill of an array's waiting row names its running elements and the jobs that go with it", async ({ page }) => {
  const array = await run("bob", unique("frames"), "exec sleep 9999", "--array=10", "--parallel=2");
  const film = await run("bob", unique("film"), "true", `--after=${array}`);
  const upload = await run("bob", unique("upload"), "true", `--after=${film}`);
  const report = await run("bob", unique("report"), "true", `--after-any=${array}`, "--hold");
  const framework = JSON.parse(await mezzo("bob", "queue", array, "-o", "json")).whole.framework_id;
  await visit(page, "bob", `tasks/${framework}/${array}`);
  await act(page, "Kill", `mezzo kill ${array}`, async (dialog) => {
    await expect(dialog).toContainText(/The whole array .* ends.*2 running elements are killed.*8 waiting elements never start/);
    await expect(dialog.getByRole("list", { name: "Dropped jobs" }).getByRole("listitem")).toContainText([film, upload]);
    await expect(dialog.getByRole("list", { name: "Released jobs" })).toContainText(report);
    await dialog.getByLabel("Grace period").fill("0");
    await accessible(page);
  });
  expect([await stateOf(array), await stateOf(upload)]).toEqual(["killed", "dropped"]);
  await mezzo("bob", "queue", "kill", report);
});

test("the pages of an array and a gang offer Kill, to those who may", async ({ page, browser }) => {
  const gang = await run("bob", unique("train"), "true", "--gang=2", "--hold");
  const array = await run("bob", unique("frames"), "true", "--array=3", "--hold");
  const viewer = await browser.newPage({ ignoreHTTPSErrors: true });
  await visit(viewer, "vic", `queue/bob/${gang}`);
  await visit(page, "test", `queue/bob/${gang}`);
  await expect(button(page, "Kill")).toBeVisible();
  await expect(heading(viewer)).toHaveText(gang);
  await expect(button(viewer, "Kill")).toHaveCount(0);
  await viewer.close();
  await act(page, "Kill", `mezzo queue kill ${gang} --team=bob`, (dialog) => expect(dialog).toContainText("2 waiting ranks never start"));
  await expect(page.locator(".page-title")).toContainText("killed");
  await expect(button(page, "Kill")).toHaveCount(0);

  await page.goto(page.url().replace(gang, array));
  await button(page, "Kill").click();
  await expect(page.getByRole("dialog")).toContainText("3 waiting elements never start");
  await mezzo("bob", "queue", "kill", array);
  await expect(button(page.getByRole("dialog"), "Kill")).toHaveAccessibleDescription(`${array} has ended already.`);
});

test("a quota's dialog keeps what a colleague sets meanwhile, and asks for Force only if the master does", async ({ page, expected }) => {
  expected.push(/status of 409/);
  const quota = async () => JSON.parse(await mezzo("test", "roles", "quota", "get", "ann", "-o", "json"));
  const set = (limit: string) => mezzo("test", "roles", "quota", "set", "ann", `--limit=${limit}`);
  await visit(page, "test", "roles/ann");
  try {
    await act(page, "Set quota", "mezzo roles quota set ann", async (dialog) => {
      await expect(button(dialog, "Set quota")).toHaveAccessibleDescription("Change an amount first.");
      await set("gpus:2;cpus:50");
      await dialog.getByLabel("mem limit").fill("64G");
    });
    expect((await quota()).limit).toEqual({ cpus: 50, gpus: 2, mem: 65536 });

    // A change between the dialog's last read and its write is a conflict.
    const writes = (url: URL) => url.pathname.endsWith("api/v1");
    await page.route(writes, async (route) => {
      if (route.request().postData()?.includes("UPDATE_QUOTA")) await set("gpus:3");
      await route.continue();
    });
    await button(page, "Set quota").click();
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("cpus limit").fill("60");
    await button(dialog, "Set quota").click();
    await expect(dialog.getByRole("alert")).toContainText("has changed meanwhile");
    expect((await quota()).limit).toEqual({ gpus: 3 });
    await page.unroute(writes);
    await expect(dialog.getByLabel("Force")).toHaveCount(0);
    await button(dialog, "Cancel").click();

    await act(page, "Set quota", "--force", async () => {
      await dialog.getByLabel("mem limit").fill("1"); // The project shop uses more.
      await expect(dialog).toContainText(/refuses this without Force.*above the limit of 1/);
      await expect(button(dialog, "Set quota")).toBeDisabled();
      await accessible(page);
      await dialog.getByLabel("Force").check();
    });
    expect((await quota()).limit).toEqual({ gpus: 3, mem: 1 });
  } finally {
    await set("");
  }
});

test("the teardown of a team's own framework says that it stops the team", async ({ page }) => {
  const { projects } = JSON.parse(await mezzo("ann", "services", "-o", "json"));
  await visit(page, "test", `frameworks/${projects[0].framework_id}`);
  await button(page, "Tear down").click();
  await expect(page.getByRole("dialog")).toContainText("This stops all services and jobs of team ann.");
});

test("a draining agent shows its deadline, and Reactivate cancels the drain", async ({ page }) => {
  // The other agent has the volume of the project shop.
  const [host, other] = (await mezzo("test", "volumes", "--team=ann")).includes("a1 ") ? ["a2", "a1"] : ["a1", "a2"];
  await mezzo("test", "agents", "deactivate", other);
  const job = await run("bob", unique("long"), "exec sleep 9999");
  await expect.poll(() => mezzo("bob", "ps")).toMatch(new RegExp(`${job} +RUNNING`));
  await mezzo("test", "agents", "reactivate", other);
  await logIn(page, "test");
  await open(page, "Agents", host);
  try {
    await act(page, "Drain", "mezzo drain", (dialog) => expect(dialog).toContainText(/may be killed|runs to its end/));
    await expect(page.getByRole("main")).toContainText(/Jobs may finish until .*\d:\d\d/);
    await act(page, "Reactivate", "--cancel-drain", (dialog) => expect(dialog).toContainText("cancels the drain"));
    await expect(page.locator(".page-title")).toContainText("active");
    expect(await mezzo("bob", "ps")).toMatch(new RegExp(`${job} +RUNNING`));
  } finally {
    await mezzo("test", "agents", "reactivate", "--cancel-drain", host);
    await mezzo("bob", "kill", "--grace=0s", job);
  }
});

test("a service offers only the commands that the leader would accept", async ({ page }) => {
  const project = unique("app");
  const task = { image: "upload://busybox", network_mode: "none", stop_grace_period: "0s", command: "sleep 9999" };
  const up = (greeting: string) => {
    const api = { ...task, deploy: { update_config: { monitor: "100ms" } }, environment: { greeting } };
    const backup = { ...task, "x-mezzo": { schedule: "0 3 1 1 *" } };
    writeFileSync(`${cluster.dir}/${project}.yaml`, JSON.stringify({ name: project, services: { api, backup } }));
    return mezzo("bob", "up", "-f", `${project}.yaml`);
  };
  await up("hello");
  await mezzo("bob", "restart", `${project}/api`); // This makes a second version, but no second release.
  await visit(page, "bob", `services/bob/${project}/api`);
  const actions = page.locator(".page-head").getByRole("button");
  await expect(actions).toHaveText(["Scale", "Restart"]);
  await button(page, "Scale").click();
  const dialog = page.getByRole("dialog");
  await expect(button(dialog, "Scale")).toHaveAccessibleDescription("This would change nothing.");
  await dialog.getByLabel("Replicas").fill("");
  await expect(button(dialog, "Scale")).toHaveAccessibleDescription("Enter a whole number.");
  await button(dialog, "Cancel").click();
  await up("goodbye");
  await expect(actions).toHaveText(["Scale", "Restart", "Roll back"]);

  await page.goto(page.url().replace(/#.*/, `#/queue/bob/${project}/backup`));
  await act(page, "Run now", "mezzo queue run");
  await expect(actions).toHaveText([]); // Its run is still active.
  await mezzo("bob", "down", "-d", project);
});

test("an operator may restart another team's service, but not scale it", async ({ page }) => {
  const name = unique("ops");
  const secret = await mezzo("test", "user", "add", name, "--access=operator", "--no-team");
  await page.goto(`${await follower()}#/services/ann/shop/web`);
  await page.getByLabel("User name").fill(name);
  await page.getByLabel("Secret").fill(secret);
  await button(page, "Log in").click();
  await expect(page.locator(".page-head").getByRole("button")).toHaveText(["Restart"]);
  await button(page, "Restart").click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("mezzo restart shop/web --team=ann");
  await expect(button(dialog, "Restart")).toBeEnabled(); // Other tests look at this service, so it stays as it is.
});
