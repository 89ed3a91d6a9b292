// What the pages say about services and tasks is true, and can be read.

import { button, expect, link, logIn, mezzo, open, row, tab, test, unique } from "./fixtures";
import { down, problem, quick, sh, up, visit } from "./project";

test("a release is compared with the one that ran, keeps its author, and is undone on both pages", async ({ page }) => {
  const project = unique("lineage");
  const good = (A: string) => ({ api: { environment: { A, B: "b1" } } });
  const bad = (B: string) => ({ api: { environment: { A: "a2", B }, entrypoint: "missing" } });
  await up(project, good("a1"));
  await expect(up(project, bad("b1"))).rejects.toThrow();
  await expect(up(project, bad("b2"))).rejects.toThrow();
  await logIn(page, "bob");
  await visit(page, `services/bob/${project}/api/versions`);
  const card = (n: number) => page.getByRole("region", { name: `Release ${n}`, exact: true });
  await expect(card(3).getByRole("insertion")).toContainText(["a2", "b2"]);
  await expect(card(3)).toContainText("Compared with release 1");
  await expect(card(1)).toContainText("current");

  await up(project, good("a4"));
  await mezzo("bob", "rollback", project);
  await expect(card(4)).toContainText("undone");
  expect(await mezzo("bob", "describe", `${project}/api`)).toContain("4 (undone)");

  await mezzo("test", "restart", "--team=bob", `${project}/api`);
  await visit(page, `services/bob/${project}`);
  await expect(row(page, "undone")).toHaveCount(1);
  const service = row(page, "busybox");
  await expect(service).toContainText("1 by bob");
  const deployed = JSON.parse(await mezzo("bob", "releases", project, "-o", "json")).releases.at(-1).created;
  await expect(service.locator("time")).toHaveAttribute("datetime", new Date(deployed).toISOString());
  await down(project);
});

test("a service that loops with exit code 0 links to its log, and stays down since its first end", async ({ page }) => {
  const project = unique("loop");
  const script = "test -e /data/broken && { echo nothing to serve; sleep 0.5; exit 0; }; exec sleep 9999";
  await up(project, { api: { command: sh(script), volumes: ["data:/data"], deploy: { ...quick, restart_policy: { delay: "6s" } } } });
  await mezzo("bob", "exec", `${project}/api`, "touch", "/data/broken");
  await mezzo("bob", "kill", `${project}/api`);
  await logIn(page, "bob");
  await visit(page, `services/bob/${project}/api`);
  const outage = page.getByRole("alert").filter({ hasText: "api is down" });
  const since = await outage.locator("time").getAttribute("datetime");
  await expect(outage).toContainText("exited with code 0");
  await expect(outage.locator("time")).toHaveAttribute("datetime", since ?? "");
  await link(outage, "See what the last task printed").click();
  await expect(page.getByRole("log")).toContainText("nothing to serve");
  await link(await problem(page, `${project}/api is down`), /^Log of/).click();
  await expect(page.getByRole("log").first()).toContainText("nothing to serve");
  await down(project);
});

test("replicas that end together are no crash loop, and keep their log when they are scaled to 0", async ({ page }) => {
  const project = unique("four");
  const script = "echo last words; until [ -e /data/stop ]; do sleep 0.2; done; exit 1";
  const deploy = { ...quick, replicas: 4, restart_policy: { delay: "9m" } };
  await up(project, { web: { command: sh(script), volumes: ["data:/data"], deploy } });
  await mezzo("bob", "exec", `${project}/web.1`, "touch", "/data/stop").catch(() => {}); // it may end with its task
  await logIn(page, "bob");
  await expect(await problem(page, `Replicas of ${project}/web have each ended once`)).toContainText("(4 tasks)");
  await expect(await problem(page, `${project}/web has failed`)).toHaveCount(0);

  await mezzo("bob", "scale", `${project}/web=0`);
  await visit(page, `services/bob/${project}/web/logs`);
  await expect(page.getByRole("main")).toContainText("No replica runs");
  for (const slot of [1, 2, 3, 4]) await expect(page.getByRole("log").first()).toContainText(`web.${slot} last words`);
  expect(await mezzo("bob", "logs", `${project}/web`)).toContain("last words");
  await page.getByRole("searchbox", { name: "Filter lines" }).first().fill("other words");
  await expect(button(page, "Download these lines").first()).toHaveAccessibleDescription("There is no line to download.");
  await down(project);
});

test("a resized replica keeps its ID in the list", async ({ page }) => {
  const project = unique("size");
  const sized = (cpus: string) => ({ web: { deploy: { ...quick, resources: { reservations: { cpus } } } } });
  await up(project, sized("0.1"));
  await up(project, sized("0.2"));
  const task = async () => JSON.parse(await mezzo("bob", "ps", `--filter=${project}`, "-o", "json")).items[0];
  await expect.poll(async () => (await task()).message).toBe("Resized");
  await logIn(page, "bob");
  await visit(page, `tasks?q=${project}`);
  await expect(row(page, project)).toContainText((await task()).id);
  await expect(row(page, project)).not.toContainText("Resized");
  await down(project);
});

test("a cause is shown to its end, with names as they are and commands as code", async ({ page }) => {
  const project = unique("cause");
  await up(project, { api: {} });
  await expect(up(project, { api: { entrypoint: "missing" } })).rejects.toThrow();
  await page.setViewportSize({ width: 400, height: 800 });
  await logIn(page, "bob");
  const cause = /is not in the container's PATH/;
  const isWhole = (e: Element) => e.scrollHeight <= e.clientHeight + 1 && e.scrollWidth <= e.clientWidth + 1;
  const entry = await problem(page, `of ${project} by bob has failed`);
  await expect(entry.getByText(cause)).toHaveText(/^api: /);
  await expect(entry).not.toContainText(/[0-9a-f]{64}/);
  await visit(page, `tasks?q=${project}&state=bad`);
  expect(await row(page, project).first().getByText(cause).evaluate(isWhole)).toBe(true);

  await mezzo("bob", "stop", `${project}/api`); // its message has a command
  for (const path of [`services?q=${project}`, `services/bob/${project}`, `services/bob/${project}/api`]) {
    await visit(page, path);
    await expect(page.getByRole("code").filter({ hasText: "mezzo start" }).first()).toBeVisible();
    await expect(page.getByRole("main")).not.toContainText("`");
  }
  await down(project);
});

test("a terminal takes quoted arguments, and keeps its output when its task ends", async ({ page, expected }) => {
  expected.push(/WebSocket connection/);
  const project = unique("term");
  await up(project, { app: { restart: "no" } });
  await logIn(page, "bob");
  await open(page, "Tasks", project);
  await tab(page, "Terminal");
  const main = page.getByRole("main");
  const start = async (line: string) => {
    await page.getByLabel("Program").fill(line);
    await button(page, "New session").click();
  };
  await start(String.raw`sh -c 'printf "<%s>" "$@"; exec sleep 9999' - "a  \"b\"" '' c\ d`);
  const output = /<a\s+"b"><><c\sd>/;
  await expect(main).toContainText(output);
  await start("echo 'open");
  await expect(main).toContainText("A quote is not closed");
  await start("ls | wc");
  await expect(main).toContainText("Only a shell understands |");

  await mezzo("bob", "stop", `${project}/app`);
  await expect(button(page, "New session")).toHaveAccessibleDescription(/no new session can start/);
  await expect(main).toContainText(output);
  await down(project);
});
