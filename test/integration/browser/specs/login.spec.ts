// Logins that go wrong, and sessions that end. session.spec.ts has those that work.

import { button, cluster, expect, follower, heading, logIn, row, test } from "./fixtures";

test("a user name may end in a space, and no outage is reported once it is over", async ({ page, expected }) => {
  expected.push(/net::ERR_/);
  await page.goto(await follower());
  await page.getByLabel("User name").fill("ann ");
  await page.getByLabel("Secret").fill(cluster.secrets.ann);
  await page.route(/\/session$/, (route) => route.abort());
  await button(page, "Log in").click();
  await expect(page.getByRole("alert")).toContainText("does not answer");
  await page.unroute(/\/session$/);
  await expect(page.getByRole("alert")).toContainText("the master is back");
  await button(page, "Log in").click();
  await expect(heading(page)).toHaveText("Overview");
});

test("the search and a dialog recover from an outage by themselves", async ({ page, expected }) => {
  expected.push(/net::ERR_/);
  await logIn(page, "ann", `${await follower()}#/services/ann/shop/web`);
  const dialog = page.getByRole("dialog");
  const cut = /views\/search|services\/command$/;
  await page.route(cut, (route) => route.abort());
  await button(page, "Restart").click();
  await expect(dialog).toContainText("does not answer");
  await page.unroute(cut);
  await expect(button(dialog, "Restart")).toBeEnabled();
  await expect(dialog).not.toContainText("does not answer");
  await button(dialog, "Cancel").click();

  await page.route(cut, (route) => route.abort());
  await button(page, "Search").click();
  await page.getByRole("combobox", { name: "Search" }).fill("repor");
  await expect(dialog).toContainText("does not answer");
  await page.unroute(cut);
  await expect(dialog.getByRole("option").first()).toContainText("shop/report");
  await expect(dialog).not.toContainText("does not answer");
});

test("a session of single sign-on expires after 12 hours, and the next one returns to the same page", async ({ page, context, expected }) => {
  expected.push(/status of 401|net::ERR_/);
  await page.goto(`${cluster.proxy}#/tasks?q=web`);
  await button(page, "Log in with single sign-on").click();
  await expect(row(page, "shop/web")).toBeVisible();
  const [cookie] = await context.cookies();
  expect(Math.round((cookie.expires - Date.now() / 1000) / 3600)).toBe(12);

  // No test can wait that long. At that time the browser drops the cookie, and the page has to open its stream again.
  await context.clearCookies();
  await page.evaluate(() => dispatchEvent(new Event("online")));
  await expect(page.getByRole("alert")).toContainText("Your session has ended");
  await expect(page.getByText("shop/web")).toHaveCount(0);
  await button(page, "Log in with single sign-on").click();
  await expect(row(page, "shop/web")).toBeVisible();
  expect(page.url()).toBe(`${cluster.proxy}#/tasks?q=web`);
});

test("single sign-on says why it has failed", async ({ page, expected }) => {
  expected.push(/status of 401/);
  const answerWith = async (query: (state: string) => string) => {
    const back = (url: string) => `${cluster.proxy}?${query(new URL(url).searchParams.get("state") ?? "")}`;
    const leave = (url: string) => `<script>location.replace(${JSON.stringify(back(url))})</script>`;
    await page.route(/\/authorize\?/, (route) => route.fulfill({ contentType: "text/html", body: leave(route.request().url()) }), { times: 1 });
    await button(page, "Log in with single sign-on").click();
  };
  await page.goto(cluster.proxy);
  await answerWith((state) => `state=${state}&error=access_denied&error_description=Ask+your+admin`);
  await expect(page.getByRole("alert")).toContainText("refused the login: Ask your admin");
  await answerWith(() => "state=other&code=x");
  await expect(page.getByRole("alert")).toContainText("did not begin that single sign-on");
  await answerWith((state) => `state=${state}&code=expired`);
  await expect(page.getByRole("alert")).toContainText(/code|provider/);
  await expect(button(page, "Log out")).toHaveCount(0);
});
