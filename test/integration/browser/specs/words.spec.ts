import type { Page } from "@playwright/test";
import { button, expect, follower, heading, link, logIn, mezzo, open, run, section, tab, test, unique } from "./fixtures";

/** The words of Mesos. internal/testenv/words.go has the same list for the commands. */
const mesosWords = /framework|\boffer|principal|\brole|executor|sandbox|mesos|slave|revocable|TASK_|REASON_|1\.11\.0|(^|\t)\*(\t|$)/i;

/** plain waits until the page has loaded, and checks what it shows and what a screen reader says. */
async function plain(page: Page): Promise<void> {
  await expect(page.getByText("Loading")).toHaveCount(0);
  const labels = await page
    .locator("[title], [aria-label], [placeholder]")
    .evaluateAll((all) => all.flatMap((e) => ["title", "aria-label", "placeholder"].map((name) => e.getAttribute(name) ?? "")));
  const lines = [...(await page.locator("body").innerText()).split("\n"), ...labels];
  expect
    .soft(
      lines.filter((line) => mesosWords.test(line)),
      page.url(),
    )
    .toEqual([]);
}

test("a person with an application meets no word of Mesos", async ({ page }) => {
  const [running, waiting] = [unique("running"), unique("waiting")];
  await run("ann", running, "exec sleep 9999");
  await run("ann", waiting, "true", "--cpus=1000");
  await page.goto(await follower());
  await expect(button(page, "Log in")).toBeVisible();
  await plain(page);

  await logIn(page, "ann");
  await expect(page.getByRole("link", { name: /jobs? in the queue/ })).toBeVisible();
  await plain(page);
  await page.keyboard.press("?");
  await expect(page.getByRole("dialog")).toContainText(/mezzo \d/);
  await plain(page);
  await button(page, "Close").click();

  const places: [list: string, row: string, ...tabs: string[]][] = [
    ["Services", "shop/web", "Logs", "Releases"],
    ["Queue", "shop/report"],
    ["Queue", waiting],
    ["Tasks", "web", "Logs", "Files"],
    ["Tasks", running],
    ["Tasks", waiting],
    ["Agents", "a1"],
    ["Volumes", "data"],
    ["Teams", "ann"],
  ];
  for (const [list, text, ...tabs] of places) {
    await section(page, list);
    await plain(page);
    await open(page, list, text);
    await plain(page);
    if (list === "Tasks") {
      await button(page, "Kill").click();
      await plain(page);
      await page.keyboard.press("Escape");
    }
    for (const name of tabs) {
      await tab(page, name);
      await expect(heading(page)).toBeVisible();
      await plain(page);
    }
  }
  await open(page, "Services", "shop/web");
  await link(page, "shop").click();
  await expect(heading(page)).toHaveText("shop");
  await plain(page);
  await mezzo("ann", "kill", running, waiting);
});
