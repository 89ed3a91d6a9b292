import { button, expect, logIn, mezzo, open, run, tab, test, unique } from "./fixtures";

test("a log stands still while it is paused, and keeps only its end of a flood", async ({ page }) => {
  const name = unique("flood");
  const id = await run("ann", name, "cd $MESOS_SANDBOX; echo ready; until [ -e go ]; do sleep 0.2; done; seq 30000; echo last");
  await logIn(page, "ann");
  await open(page, "Tasks", name);
  await tab(page, "Logs");
  const log = page.getByRole("log");
  await expect(log).toContainText("ready");
  await button(page, "Pause").click();
  await mezzo("ann", "exec", id, "sh", "-c", "touch $MESOS_SANDBOX/go").catch(() => {}); // the task may end first
  await expect(page.getByText("End of the output")).toBeVisible();
  await expect(log).toHaveText(/^[\d :-]+\d\d ready$/);
  await page.getByLabel("Times").uncheck();
  await expect(log).toHaveText("ready");

  await button(page, "Go to the end").click();
  await expect(page.getByText("10,000 lines")).toBeVisible();
  await expect(log.locator(".log-line").last()).toHaveText("last");
  await expect(log.locator(".log-line").last()).toBeInViewport();
});
