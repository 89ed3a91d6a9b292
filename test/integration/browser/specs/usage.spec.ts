import { readFile } from "node:fs/promises";
import { accessible, expect, link, logIn, section, test } from "./fixtures";

test("a member sees the usage of her team, and downloads it", async ({ page }) => {
  await logIn(page, "ann");
  await section(page, "Usage");
  const totals = page.getByRole("table", { name: "totals" });
  await expect(totals).toContainText("ann");
  await expect(totals).not.toContainText("bob");
  await accessible(page);
  const download = page.waitForEvent("download");
  await link(page, "Download CSV").click();
  expect(await readFile(await (await download).path(), "utf8")).toMatch(/^day,team,.*\n\d{4}-\d\d-\d\d,ann,\d/);
});
