import { accessible, button, cluster, expect, follower, heading, logIn, mezzo, mezzoUI, row, test, unique } from "./fixtures";

test("a deep link opens after the login, and a logout ends the session", async ({ page, context, expected }) => {
  expected.push(/status of 401/);
  const url = await follower();
  await page.goto(`${url}#/agents`);
  await page.getByLabel("User name").fill("ann");
  await page.getByLabel("Secret").fill("wrong");
  await button(page, "Log in").click();
  await expect(page.getByRole("alert")).toContainText(/wrong user name or secret/i);
  await accessible(page);
  await logIn(page, "ann", page.url());
  await expect(heading(page)).toHaveText("Agents");
  await page.reload();
  await expect(row(page, "a1")).toBeVisible();

  const whoami = (key: string) => page.evaluate(async (k) => (await fetch("whoami", { headers: { "Mezzo-Key": k } })).status, key);
  const key = await page.evaluate(() => Object.values(localStorage).find((value) => /^[A-Z2-7]{26}$/.test(value)));
  expect(await page.evaluate(() => document.cookie)).toBe("");
  expect([await whoami(key), await whoami("none")]).toEqual([200, 401]);
  const stolen = await context.cookies();
  await button(page, "Log out").click();
  await expect(button(page, "Log in")).toBeVisible();
  await page.reload();
  await context.addCookies(stolen);
  expect(await whoami(key)).toBe(401);
});

test("an open page shows the login form when its user is locked out", async ({ page, expected }) => {
  expected.push(/status of 401|net::ERR_/);
  const name = unique("temp");
  const secret = await mezzo("test", "user", "add", name, "--no-team");
  await page.goto(await follower());
  await page.getByLabel("User name").fill(name);
  await page.getByLabel("Secret").fill(secret);
  await button(page, "Log in").click();
  await expect(heading(page)).toHaveText("Overview");
  await mezzo("test", "user", "lock", name);
  await expect(button(page, "Log in")).toBeVisible();
});

test("single sign-on works behind a proxy with a subpath", async ({ page, context }) => {
  const elsewhere: string[] = [];
  page.on("request", (r) => r.url().startsWith(cluster.proxy) || r.url().includes("/authorize?") || elsewhere.push(r.url()));
  await page.goto(`${cluster.proxy}#/agents`);
  await button(page, "Log in with single sign-on").click();
  await expect(page.getByText("ann@example.org")).toBeVisible();
  await expect(row(page, "a1")).toBeVisible();
  expect(page.url()).toBe(`${cluster.proxy}#/agents`);
  expect((await context.cookies()).map((c) => c.path)).toEqual(["/ops/mezzo"]);
  expect(elsewhere).toEqual([]);
});

test("mezzo ui logs in one browser", async ({ page, browser }) => {
  const ui = await mezzoUI("bob");
  try {
    await page.goto(ui.url);
    await expect(page.getByRole("banner")).toContainText("bob");
    expect(page.url()).not.toContain("ticket");
    const other = await browser.newPage(); // as another user of this machine
    await other.goto(ui.url);
    await expect(other.getByRole("alert")).toContainText("used already");
    await other.close();
    const headers = { Cookie: (await page.context().cookies()).map((c) => `${c.name}=${c.value}`).join("; "), "Mezzo-Key": "" };
    headers["Mezzo-Key"] = await page.evaluate(() => Object.values(localStorage).find((value) => /^[A-Z2-7]{26}$/.test(value)));
    const whoami = async () => (await fetch(`${cluster.proxy}whoami`, { headers })).status;
    expect(await whoami()).toBe(200);
    await page.close();
    await ui.stop();
    await expect.poll(whoami, "Ctrl-C ends the session").toBe(401);
  } finally {
    await ui.stop();
  }
});
