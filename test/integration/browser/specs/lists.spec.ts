// The search and the lists know jobs, teams and all failures.

import type { Page } from "@playwright/test";
import { indexesText, parseIndexes } from "../../../../ui/src/queue/indexes";
import { accessible, button, cluster, control, expect, follower, heading, logIn, mezzo, row, run, section, test, unique } from "./fixtures";

/** search returns the results for a text. */
async function search(page: Page, text: string) {
  if (await page.getByRole("dialog").isHidden()) await button(page, "Search").click();
  await page.getByRole("combobox", { name: "Search" }).fill(text);
  return page.getByRole("listbox").getByRole("option");
}

test("lists of indexes", () => {
  expect(parseIndexes("0,2-4,10-20:5")).toEqual([0, 2, 3, 4, 10, 15, 20]);
  expect(parseIndexes("")).toEqual([]);
  expect(indexesText([0, 2, 3, 4, 10])).toBe("0,2-4,10");
});

test("the search finds arrays, elements and dropped jobs, also under a new leader", async ({ page, expected }) => {
  expected.push(/status of 50\d|net::ERR_/);
  const [name, later] = [unique("frames"), unique("film")];
  const array = await run("bob", name, '[ "$MEZZO_ARRAY_INDEX" != 42 ] || exit 7', "--array=41-42", "--hold");
  const film = await run("bob", later, "true", `--after=${array}`);
  await mezzo("bob", "queue", "release", array); // only now, because a job can't be submitted after one that has failed
  await expect(mezzo("bob", "queue", "wait", film)).rejects.toThrow();
  await logIn(page, "test");
  const check = async () => {
    await expect(await search(page, array)).toHaveText([new RegExp(`^job${array} bob · array of 2: 1 succeeded, 1 failed.*failed`)]);
    await expect(await search(page, later)).toHaveText([new RegExp(`^job${film} .*needs ${array} to succeed.*dropped`)]);
    await expect(await search(page, `${name}.42`)).toHaveText([new RegExp(`^job${array}.42 bob · exit code 7.*failed`)]);
  };
  await check();
  if (cluster.masters.length > 1) {
    await control("kill-leader");
    await control("heal");
    await check();
  }
  await page.keyboard.press("Enter");
  await expect(heading(page)).toHaveText(`${array}.42`);

  const good = await run("bob", unique("good"), "true");
  await mezzo("bob", "queue", "wait", good);
  await page.goto(page.url().replace(/#.*/, "#/queue/bob"));
  await expect(row(page, good)).toBeVisible();
  await button(page, "Not succeeded").click();
  await expect(row(page, good)).toHaveCount(0);
  await expect(row(page, film)).toContainText("dropped");

  await button(page, "Log out").click();
  await expect(button(page, "Log in")).toBeVisible();
  await logIn(page, "ann");
  await search(page, name);
  await expect(page.getByRole("dialog")).toContainText("Nothing matches");
});

test("an array's page has all failed indexes, and a phone shows each index", async ({ page }) => {
  const array = await run("bob", unique("a-rather-long-name-for-the-frames-of-a-film"), "true", "--array=1-25,10500-22000", "--hold");
  await mezzo("bob", "queue", "kill", array);
  await page.setViewportSize({ width: 360, height: 740 });
  await logIn(page, "bob", `${await follower()}#/queue/bob/${array}`);
  await expect(page.getByRole("group", { name: "Failed indexes" })).toContainText("1-25,10500-22000");
  await button(page, "Next").click();
  await expect(row(page, `${array}.25`)).toContainText("killed");
  await page.getByRole("searchbox").fill(".22000");
  const cell = row(page, `${array}.22000`).getByRole("cell").first();
  expect(await cell.evaluate((td) => td.scrollWidth - td.clientWidth)).toBeLessThanOrEqual(0);
  await accessible(page);
});

test("a job that is on hold, or waits for another, does not wait for resources", async ({ page }) => {
  const first = await run("bob", unique("held"), "true", "--hold");
  const second = await run("bob", unique("next"), "true", `--after=${first}`);
  await logIn(page, "bob");
  for (const [id, reason] of [
    [first, "has put it on hold"],
    [second, `the end of ${first}`],
  ]) {
    await section(page, "Queue");
    await page.getByRole("link", { name: new RegExp(`^${id}`) }).click();
    await expect(page.getByRole("main").locator(".notice")).toContainText(reason);
    await expect(page.getByRole("main")).not.toContainText("for resources");
  }
  await mezzo("bob", "queue", "kill", first);
});

test("new teams are in the list and the search, and the queue shows the jobs of the last of eleven", async ({ page }) => {
  const teams = Array.from({ length: 9 }, (_, i) => unique(`aa${i}`)); // They sort before ann and bob.
  for (const team of teams) await mezzo("test", "team", "add", team);
  const job = await run("bob", unique("late"), "true", "--hold");
  try {
    await logIn(page, "test", `${await follower()}#/roles`);
    await expect(row(page, teams[0])).toBeVisible();
    await expect(row(page, "*")).toHaveCount((await heading(page).innerText()) === "Teams" ? 0 : 1);
    await (await search(page, teams[8])).first().click();
    await expect(heading(page)).toHaveText(teams[8]);
    await expect(button(page, "Set quota")).toBeVisible();
    for (const list of ["roles", "queue"]) {
      await page.goto(page.url().replace(/#.*/, `#/${list}/${teams[8]}x`));
      await expect(page.getByRole("main")).toContainText(/No such (team|role)/);
      await expect(button(page, "Set quota")).toHaveCount(0);
    }
    await section(page, "Queue");
    await expect(row(page, job)).toBeVisible();
    await expect(page.getByRole("link", { name: `Ended jobs of ${teams[0]}` })).toBeVisible();
    await accessible(page);
  } finally {
    await mezzo("bob", "queue", "kill", job);
    for (const team of teams) await mezzo("test", "team", "rm", team);
  }
});

test("usage shows no other team's figures while it loads, and lists several days", async ({ page }) => {
  await logIn(page, "test");
  await section(page, "Usage");
  const totals = page.getByRole("table", { name: "totals" });
  await expect(totals).toContainText("ann");

  // This cluster is minutes old, so the test copies its one day to the days before.
  const asked = Promise.withResolvers<string>();
  const answered = Promise.withResolvers<void>();
  await page.route(/daily-usage/, async (route) => {
    asked.resolve(route.request().url());
    await answered.promise;
    const report = await (await route.fetch()).json();
    const ago = (n: number) => new Date(Date.parse(report.to) - n * 86_400_000).toISOString().slice(0, 10);
    const days = [2, 1, 0].map((n) => ({ ...report.days.at(-1), day: ago(n), gap: n === 1, unmeasured_task_hours: n === 1 ? 2 : 0 }));
    await route.fulfill({ json: { ...report, days } });
  });
  await page.getByRole("combobox", { name: "Team" }).selectOption("ann");
  expect(await asked.promise).toContain("for_team=ann");
  await expect(page.getByRole("main")).toContainText("Loading usage");
  await expect(totals).toHaveCount(0);
  answered.resolve();
  const days = page.getByRole("table", { name: "days" }).locator("tbody tr");
  await expect(days).toContainText(["complete", "gap: 2.00 task-hours", "complete"]);
  const dates = await days.locator("td:first-child").allInnerTexts();
  expect(dates).toEqual(dates.toSorted().toReversed());
  await page.unroute(/daily-usage/);

  await button(page, "1 year").click();
  const span = page.getByRole("heading", { name: /^From / });
  await expect.poll(async () => (await span.innerText()).match(/[\d-]{10}/g)?.map(Date.parse).reduce((a, b) => (b - a) / 86_400_000)).toBe(365);
});

test("a list shows no other team's rows while it loads", async ({ page }) => {
  await logIn(page, "test");
  await section(page, "Tasks");
  await expect(row(page, "shop/web")).toBeVisible();
  await page.route(/views\/watch/, () => {}); // The request hangs.
  await page.getByRole("combobox", { name: "Team" }).selectOption("bob");
  await expect(page.getByRole("main")).toContainText("Loading tasks");
  await expect(row(page, "shop/web")).toHaveCount(0);
});
