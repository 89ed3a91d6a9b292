import { writeFileSync } from "node:fs";
import { accessible, act, button, cluster, expect, heading, link, logIn, mezzo, open, row, section, tab, test, unique } from "./fixtures";

/** up submits a project of bob, and does not wait for it. */
function up(project: string, services: Record<string, object>) {
  const all = Object.entries(services).map(([name, service]) => [name, { image: "upload://busybox", network_mode: "none", ...service }]);
  writeFileSync(`${cluster.dir}/${project}.yaml`, JSON.stringify({ name: project, services: Object.fromEntries(all) }));
  return mezzo("bob", "up", "-d", "-f", `${project}.yaml`);
}

test("a service shows its update as it goes, the difference, and the logs of both versions", async ({ page }) => {
  const project = unique("roll");
  // The second version does not count as good within the test, so its update stays under way.
  const version = (color: string, monitor: string) => ({
    api: {
      environment: { COLOR: color },
      command: ["sh", "-c", "echo I am $$COLOR; exec sleep 9999"],
      deploy: { replicas: 2, update_config: { monitor } },
    },
  });
  await up(project, version("blue", "100ms"));
  await logIn(page, "bob");
  await open(page, "Services", project);
  await expect(page.getByRole("main")).toContainText("healthy");
  await tab(page, "Logs");
  const log = page.getByRole("log");
  await expect(log).toContainText(/api\.\d I am blue.*api\.\d I am blue/s);

  await up(project, version("green", "9m"));
  await expect(log).toContainText(/I am blue.*I am green/s);
  await tab(page, "Overview");
  const rollout = page.getByRole("region", { name: "Rollout" });
  await expect(rollout).toContainText("Updating to release 2");
  await expect(rollout).toContainText(/api\.\d+ old.*api\.\d+ new|api\.\d+ new.*api\.\d+ old/s);
  await accessible(page);

  await tab(page, "Releases");
  const second = page.getByRole("region", { name: "Release 2" });
  await expect(second.getByRole("deletion").filter({ hasText: "blue" })).toBeVisible();
  await expect(second.getByRole("insertion").filter({ hasText: "green" })).toBeVisible();
  await button(page, "Roll back to 1").click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText(`mezzo rollback ${project}/api --release=1`);
  await expect(dialog.getByRole("insertion").filter({ hasText: "blue" })).toBeVisible();
  await expect(second).toContainText("current"); // the plan has changed nothing
  await button(dialog, "Roll back").click();
  await expect(page.getByRole("region", { name: "Release 1" })).toContainText("current");
  await mezzo("bob", "down", "-d", project);
});

test("a project lists its releases, and offers to go back only to one that has worked", async ({ page }) => {
  const project = unique("releases");
  const file = (word: string, script = "exec sleep 9999") => ({
    api: { command: ["sh", "-c", script], environment: { WORD: word }, restart: "always" },
  });
  await up(project, file("one"));
  await logIn(page, "bob");
  await open(page, "Services", project);
  await link(page, project).click();
  const main = page.getByRole("main");
  await expect(main).toContainText("succeeded");
  await up(project, file("two", "exit 1"));
  await expect(main).toContainText("Release 2 has failed because of api");
  await up(project, file("three"));
  await expect(main).toContainText("3 (current)");
  await expect(main.getByRole("row").filter({ hasText: "3 (current)" })).toContainText("succeeded"); // or it would be superseded
  await expect(main).toContainText("failed, rolled back");
  await expect(button(page, "Roll back to 2")).toHaveCount(0);
  await button(page, "Roll back to 1").click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("api returns to release 1");
  await button(dialog, "Roll back").click();
  await expect(main).toContainText("1 (current)");
  await expect(main.getByRole("row").filter({ hasText: "undone" })).toHaveCount(1);
  await expect(button(page, "Roll back to 3")).toHaveCount(0);
  await mezzo("bob", "down", "-d", project);
});

test("a project shows its address, authors and charts, and a service merges its logs by time", async ({ page }) => {
  const project = unique("site");
  const script = "for n in 1 2 3 4; do echo out $$n; sleep 0.1; echo err $$n >&2; sleep 0.1; done; exec httpd -f -p 8000";
  await up(project, { www: { command: ["sh", "-c", script], network_mode: undefined, ports: ["8000"] } });
  await logIn(page, "bob");
  await open(page, "Services", project);
  await expect(page.getByRole("figure").filter({ hasText: "Memory" })).toContainText(/reserved\s[\d.]+\sMiB/);
  await link(page, project).click();
  await expect(heading(page)).toHaveText(project);
  await expect(link(page, /^a\d:\d+$/)).toHaveAttribute("href", /^http:\/\/a\d:[1-9]\d+\/$/);
  await expect(row(page, "www").filter({ hasText: "busybox" })).toContainText("1 by bob");
  await expect(page.getByRole("figure")).toHaveCount(2);
  await accessible(page);

  await row(page, "www").getByRole("link").first().click();
  await tab(page, "Logs");
  await expect(page.getByRole("log")).toContainText("err 4");
  await page.reload(); // the agent now sends all of stdout first
  const lines = page.getByRole("log").locator(".log-line");
  await expect(lines).toHaveCount(8);
  const times = await lines.locator(".log-time").evaluateAll((all) => all.map((e) => Date.parse(e.getAttribute("title") ?? "")));
  expect(times.every(Number.isFinite)).toBe(true);
  expect(times).toEqual(times.toSorted());
  await mezzo("bob", "down", "-d", project);
});

test("a service says why it waits or fails, and an admin's command names the team", async ({ page, expected }) => {
  expected.push(/status of 400/); // the plan for too many replicas
  const project = unique("sad");
  await up(project, {
    huge: { command: "sleep 9999", deploy: { resources: { reservations: { cpus: "100" } } } },
    crash: {
      command: ["sh", "-c", "echo no database >&2; exit 3"],
      deploy: { restart_policy: { condition: "any", delay: "5m" }, update_config: { monitor: "1m" } },
    },
  });
  await logIn(page, "test");
  await open(page, "Services", `${project}/crash`);
  await expect(page.getByRole("main").locator(".status.tone-bad", { hasText: "failing" }).first()).toBeVisible();
  await link(page, "See what the failed task printed").click();
  await expect(page.getByRole("log")).toContainText("no database");
  await open(page, "Services", `${project}/crash`);
  await tab(page, "Logs");
  await expect(page.locator("section").filter({ hasText: "Last failures" })).toContainText(/crash\.1.*status 3.*no database/s);

  await open(page, "Services", `${project}/huge`);
  await expect(page.getByRole("main")).toContainText("can't be placed");
  await act(page, "Scale", `mezzo scale ${project}/huge=0 --team=bob`, async (dialog) => {
    await dialog.getByLabel("Replicas").fill("999999");
    await expect(dialog).toContainText("give a number of replicas");
    await expect(button(dialog, "Scale")).toBeDisabled();
    await dialog.getByLabel("Replicas").fill("0");
  });
  await expect(page.getByRole("main")).toContainText("0 of 0 ready");
  await mezzo("bob", "down", "-d", project);
});

test("a viewer is offered no action on a service, and no log", async ({ page }) => {
  await logIn(page, "vic");
  await open(page, "Services", "shop/web");
  await expect(row(page, "web.").first()).toContainText("ready");
  await accessible(page);
  for (const control of [button(page, "Scale"), button(page, "Restart"), link(page, "Logs"), link(page, "Log")])
    await expect(control).toHaveCount(0);
});

test("an admin chooses a team, and the lists show only its things", async ({ page }) => {
  await logIn(page, "test");
  await section(page, "Services");
  await expect(row(page, "web").first()).toBeVisible();
  await page.getByLabel("Team", { exact: true }).selectOption("default");
  await expect(row(page, "web")).toHaveCount(0);
  await page.getByLabel("Team", { exact: true }).selectOption("ann");
  await expect(row(page, "web").first()).toBeVisible();
});

test("a service that is down comes first, with its cause and the next step", async ({ page }) => {
  const project = unique("outage");
  await up(project, {
    api: { command: "sleep 9999" },
    db: { command: "sleep 9999", deploy: { restart_policy: { condition: "any", delay: "5m" } } },
  });
  await logIn(page, "bob");
  await open(page, "Services", `${project}/db`);
  await expect(page.getByRole("main").locator(".status.tone-ok", { hasText: "healthy" }).first()).toBeVisible();
  await mezzo("bob", "kill", `${project}/db`);
  await expect(page.getByRole("main").locator(".status.tone-bad", { hasText: "down" }).first()).toBeVisible();
  const next = new RegExp(`Next: run mezzo logs --previous ${project}/db --team[= ]bob`);
  await expect(page.getByRole("main")).toContainText(next);
  await section(page, "Overview");
  await expect(page.locator(".problems li").first()).toContainText(next);
  await mezzo("bob", "down", "-d", project);
});
