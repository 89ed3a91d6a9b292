// The accessibility checker.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { expect, type Page } from "@playwright/test";
import type * as Axe from "axe-core";

declare const axe: typeof Axe;

const source = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/** accessible waits until the page has loaded, and fails the test if axe-core finds something serious. */
export async function accessible(page: Page): Promise<void> {
  await expect(page.getByRole("status").filter({ hasText: /^Loading/ })).toHaveCount(0);
  // Loading the checker costs as much as a check, so it stays in the document.
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(source);
  const found = await page.evaluate(async () => {
    const { violations } = await axe.run({ resultTypes: ["violations"], selectors: false });
    const serious = violations.filter((v) => v.impact === "serious" || v.impact === "critical");
    return serious.flatMap((v) => v.nodes.slice(0, 3).map((n) => `${v.id}: ${n.html.slice(0, 200)}: ${n.failureSummary}`));
  });
  expect.soft(found, page.url()).toEqual([]);
}
