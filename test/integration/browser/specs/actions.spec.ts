import { writeFileSync } from "node:fs";
import { act, button, cluster, expect, framework, logIn, mezzo, open, row, tab, test, unique } from "./fixtures";

test("a tenant scales, restarts and rolls back a service, and runs a job", async ({ page }) => {
  const project = unique("app");
  const up = (greeting: string) => {
    const task = { image: "upload://busybox", network_mode: "none" };
    const deploy = { update_config: { monitor: "100ms" } };
    const services = {
      api: { ...task, deploy, command: ["sh", "-c", `echo ${greeting}; exec sleep 9999`] },
      backup: { ...task, command: "echo saved", "x-mezzo": { schedule: "0 3 1 1 *" } },
    };
    writeFileSync(`${cluster.dir}/${project}.yaml`, JSON.stringify({ name: project, services }));
    return mezzo("bob", "up", "-f", `${project}.yaml`);
  };
  await up("hello");
  await logIn(page, "bob");
  await open(page, "Services", project);
  const main = page.getByRole("main");
  await up("goodbye");
  await expect(main).toContainText("1 of 1 ready · Release 2");
  await act(page, "Roll back", `mezzo rollback ${project}/api`, (dialog) => expect(dialog).toContainText("goodbye"));
  await expect.poll(() => mezzo("bob", "logs", `${project}/api`).catch(String)).toMatch(/hello$/);
  await act(page, "Scale", `mezzo scale ${project}/api=2`, (dialog) => dialog.getByLabel("Replicas").fill("2"));
  await expect(main).toContainText("2 of 2 ready");
  await act(page, "Restart", `mezzo restart ${project}/api`);
  await tab(page, "Tasks");
  await expect(row(page, "api")).toHaveCount(6);

  await open(page, "Queue", project);
  await act(page, "Run now", `mezzo queue run ${project}/backup`);
  await tab(page, "Logs");
  await expect(page.getByRole("log")).toContainText("saved");
  await mezzo("bob", "down", "-f", `${project}.yaml`);
});

test("an admin sets a quota, tears down a framework, and drains an agent", async ({ page }) => {
  const name = unique("doomed");
  const stop = await framework("bob", name);
  await logIn(page, "test");
  await open(page, "Roles", "bob");
  await act(page, "Set quota", "mezzo roles quota set bob", (dialog) => dialog.getByLabel("cpus limit").fill("7.5"));
  expect(await mezzo("test", "roles", "quota", "ls")).toContain("7.5");
  await mezzo("test", "roles", "quota", "rm", "bob");

  await open(page, "Frameworks", name);
  await act(page, "Tear down", "mezzo frameworks teardown");
  await expect.poll(() => mezzo("bob", "ps")).not.toContain(name);
  await stop();

  // The other agent has the volume of the project shop.
  const host = (await mezzo("test", "volumes", "--team=ann")).includes("a1 ") ? "a2" : "a1";
  await open(page, "Agents", host);
  await act(page, "Deactivate", "mezzo agents deactivate");
  const drain = page.waitForRequest((r) => r.postData()?.includes("DRAIN_AGENT") ?? false);
  await act(page, "Drain", "mezzo drain", async (dialog) => {
    await dialog.getByLabel("jobs may finish").fill("2");
    await dialog.getByLabel("Longest grace period").fill("30");
  });
  expect((await drain).postDataJSON().drain_agent).toMatchObject({ job_deadline: { seconds: 2 }, max_grace_period: { seconds: 30 } });
  await expect(page.getByRole("main")).toContainText(/drained/i);
  await act(page, "Reactivate", "mezzo agents reactivate");
  await expect(button(page, "Drain")).toBeVisible();
});
