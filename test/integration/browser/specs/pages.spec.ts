import { accessible, button, cluster, expect, framework, heading, link, logIn, mezzo, open, row, run, section, tab, test, unique } from "./fixtures";

test("every page shows the cluster, and is accessible", async ({ page }) => {
  const name = unique("pod");
  const stop = await framework("bob", name);
  await logIn(page, "test");
  await expect(heading(page)).toHaveText("Overview");
  await accessible(page);
  const lists = { Services: "web", Queue: "report", Tasks: "web", Agents: "a1", Frameworks: name, Roles: "ann", Volumes: "data" };
  for (const [list, text] of Object.entries(lists)) {
    await test.step(list, async () => {
      await section(page, list);
      await expect(row(page, text).first()).toBeVisible();
      await accessible(page);
      await open(page, list, text);
      await accessible(page);
    });
  }
  // With a framework, an admin has the most sections.
  for (const width of [1280, 1366, 1440, 1600]) {
    await page.setViewportSize({ width, height: 720 });
    const cut = await page.locator(".top nav, .brand span").evaluateAll((all) => all.filter((e) => e.scrollWidth > e.clientWidth).length);
    expect(cut, `parts of the header that are cut at ${width} pixels`).toBe(0);
  }
  await stop();
  await section(page, "Masters");
  await expect(row(page, ":5050")).toHaveCount(cluster.masters.length);
  await accessible(page);
  await open(page, "Masters", "leader");
  await expect(page.getByRole("main")).toContainText(`a quorum is ${(cluster.masters.length >> 1) + 1} of ${cluster.masters.length}`);
});

test("a service has logs and versions, in the dark and on a phone", async ({ page }) => {
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 390, height: 800 });
  await logIn(page, "ann");
  await accessible(page);
  await open(page, "Services", "web");
  await tab(page, "Logs");
  await expect(page.getByRole("log")).toContainText("web is ready");
  await accessible(page);
  await tab(page, "Releases");
  await accessible(page);
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(390);
});

test("the keyboard finds a service", async ({ page }) => {
  await logIn(page, "ann");
  await page.keyboard.press("/");
  await page.getByRole("combobox", { name: "Search" }).fill("repor");
  await expect(page.getByRole("option").first()).toContainText("report");
  await page.keyboard.press("Enter");
  await expect(heading(page)).toHaveText("shop/report");
});

test("tenants see nothing of each other, and a viewer gets no actions", async ({ page }) => {
  const name = unique("bobs");
  await run("bob", name, "exec sleep 9999");
  await logIn(page, "ann");
  await open(page, "Tasks", "web");
  await expect(button(page, "Kill")).toBeVisible();
  const annsTask = page.url();
  await button(page, "Log out").click();
  await expect(button(page, "Log in")).toBeVisible();

  await logIn(page, "bob", annsTask);
  await expect(page.getByRole("main")).toContainText(/no such task|no task|not found/i);
  await section(page, "Tasks");
  await expect(row(page, name)).toBeVisible();
  await expect(page.getByRole("main")).not.toContainText("shop");
  await button(page, "Log out").click();
  await expect(button(page, "Log in")).toBeVisible();

  await logIn(page, "vic", annsTask);
  await expect(heading(page)).toContainText("web");
  for (const control of [button(page, "Kill"), link(page, "Terminal"), link(page, "Logs")]) await expect(control).toHaveCount(0);
  await mezzo("bob", "kill", name);
});
