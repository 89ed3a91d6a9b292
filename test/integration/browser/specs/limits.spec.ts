// The notices about memory and CPU limits. Real ones need cgroups v2, so a scripted master answers.

import { expect } from "@playwright/test";
import { test } from "./master";

test("a replica that is throttled, loses a process, and is killed for memory says so, and what to raise", async ({ page, master }) => {
  const ref = { kind: "task", id: "api-1", name: "shop/api", framework: "f", may_read_files: true };
  const lists = { events: [], labels: [], others: [], addresses: [], may: [] };
  const limits = { allocated: { cpus: 0.5, mem_bytes: 2 ** 26 }, cpu_limit: 0.5, mem_limit_bytes: 2 ** 26 };
  const task = { ...lists, ...limits, ...ref, built_in: true, team: "ann", project: "shop", service: "api", slot: 1, message: "Resized" };
  const show = (facts: object) => {
    master.answers.task = { ...task, ...facts };
    master.answers.tasks = { items: [master.answers.task], total: 1, states: {} };
    master.send();
  };
  const main = page.getByRole("main");
  const listed = page.getByRole("row").filter({ hasText: "shop/api" });
  show({ state: "running", used: { throttled: 0.8, oom_kills: 2 } });
  await page.goto(`${master.url}#/tasks`);
  await expect(listed).toContainText(/api-1.*throttled in 80% of periods/);
  await listed.getByRole("link").first().click();
  await expect(main).toContainText(/stops it in 80% of all periods.*The limit is 0\.5 CPUs\. Raise cpus in the Compose file/);
  await expect(main).toContainText(/killed 2 processes for lack of memory.*Its limit is 64\sMiB\. Raise mem_limit/);

  show({ state: "failed", memory_killed: true, message: "out of memory", used: { throttled: 0.8, peak_mem_bytes: 2 ** 26 } });
  await expect(main).toContainText(/Killed for lack of memory.*It reached its limit of 64\sMiB\. Raise mem_limit/);
  await expect(main).not.toContainText("of all periods");
  show({ state: "failed", memory_killed: true, message: "the machine ran out of memory", used: { peak_mem_bytes: 2 ** 20 } });
  await expect(main).toContainText("the machine ran out of memory");
  await expect(main).not.toContainText("Raise");
  await page.goto(`${master.url}#/tasks?state=memory_killed`);
  await expect(listed).toContainText(/api-1.*out of memory.*1\sMiB \/ 64\sMiB/);
});
