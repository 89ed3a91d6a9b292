import { readFileSync, writeFileSync } from "node:fs";
import { accessible, act, button, cluster, expect, framework, heading, link, logIn, mezzo, open, row, run, tab, test, unique } from "./fixtures";

test("a task's log follows, and its terminal and files work, behind a proxy", async ({ page }) => {
  const name = unique("talker");
  await run("ann", name, 'cd $MESOS_SANDBOX; echo first; echo oops >&2; until [ -e note ]; do sleep 0.2; done; echo second; exec sleep 9999');
  await logIn(page, "ann", cluster.proxy);
  await open(page, "Tasks", name);
  await tab(page, "Logs");
  const log = page.getByRole("log");
  await expect(log).toContainText("first");
  await expect(log).toContainText("oops");

  const second = await page.context().newPage();
  await second.goto(page.url());
  await tab(second, "Terminal");
  await expect(second.getByText("Connected")).toBeVisible();
  await second.getByRole("textbox", { name: "Terminal input" }).pressSequentially("echo $((6*7))! | tee $MESOS_SANDBOX/note\n");
  await expect(second.getByRole("main")).toContainText("42!");
  await accessible(second);
  await second.getByRole("textbox", { name: "Terminal input" }).pressSequentially("exit 3\n");
  await expect(second.getByText("Exited with code 3")).toBeVisible();
  await second.close();

  await expect(log).toContainText("second");
  await page.getByRole("searchbox", { name: "Filter lines" }).fill("sec");
  await expect(log).not.toContainText("first");
  const download = page.waitForEvent("download");
  await link(page, /stdout/).click();
  expect(readFileSync(await (await download).path(), "utf8")).toBe("first\nsecond\n");

  await tab(page, "Files");
  await link(page, "Show the output directory").click();
  await expect(row(page, "note")).toBeVisible();
  await accessible(page);
  await link(page, "note").click();
  await expect(page.getByRole("main")).toContainText("42!");

  await act(page, "Kill", `mezzo kill ${name}`, (dialog) => accessible(dialog.page()));
  await expect(page.getByRole("main")).toContainText(/killed/i);
});

test("the overview leads from a failure to its log", async ({ page }) => {
  const name = unique("broken");
  await logIn(page, "ann");
  const services = { load: { image: "upload://busybox", network_mode: "none", restart: "no", command: "sh -c 'echo no such table >&2; exit 3'" } };
  writeFileSync(`${cluster.dir}/${name}.yaml`, JSON.stringify({ name, services }));
  await mezzo("ann", "up", "-f", `${name}.yaml`).catch(() => {});
  await page.goto(`${page.url().split("#")[0]}#/?problems=all`); // a busy machine, or another test, may fill the short list
  await page.getByRole("listitem").filter({ hasText: name }).getByRole("link", { name: /^Log of/ }).first().click();
  await expect(page.getByRole("log")).toContainText("no such table");
  await mezzo("ann", "down", `${name}/`);
});

test("a waiting task says why, and can be killed", async ({ page }) => {
  const name = unique("huge");
  await run("ann", name, "true", "--cpus=100", "--wait=0s");
  await logIn(page, "ann");
  await open(page, "Tasks", name);
  await expect(page.getByRole("main")).toContainText(/100 CPUs|cpus:100/);
  await accessible(page);
  await act(page, "Kill", `mezzo kill ${name}`);
  await expect(heading(page)).toHaveText("Tasks");
  await expect.poll(() => mezzo("ann", "ps")).not.toContain(name);
});

test("hostile names, logs and files stay text", async ({ page }) => {
  const markup = '<img"src="x"onerror="alert(1)">';
  const name = unique("evil");
  const script = `cd $MESOS_SANDBOX; echo '<script>alert(2)</script>' | tee '${markup}.html'; printf '\\377\\033]8;;javascript:alert(3)\\007end\\n'`;
  const stop = await framework("bob", name, name + markup, `${script}; exec sleep 9999`); // mezzo run refuses such a name
  await logIn(page, "test");
  await open(page, "Tasks", name);
  await expect(heading(page)).toHaveText(name + markup);
  await tab(page, "Logs");
  await expect(page.getByRole("log")).toContainText("<script>alert(2)</script>");
  await tab(page, "Files");
  await link(page, "Show the output directory").click();
  await link(page, `${markup}.html`).click();
  await expect(page.getByRole("main")).toContainText("<script>alert(2)</script>");
  await expect(page.locator('[onerror], a[href^="javascript"]')).toHaveCount(0);

  // Even a browser that is sent to the file only saves it.
  const file = await link(page, "Download").evaluate((a: HTMLAnchorElement) => a.href);
  const download = page.waitForEvent("download");
  await page.evaluate((url) => location.assign(url), file);
  expect(readFileSync(await (await download).path(), "utf8")).toContain("alert(2)");
  await stop();
});
