import { readFileSync } from "node:fs";
import { accessible, cluster, expect, link, logIn, mezzo, open, row, tab, test, unique } from "./fixtures";
import { down, sh, up } from "./project";

test("Files shows a container with its volumes and follows links, and then the sandbox", async ({ page, expected }) => {
  expected.push(/status of 40[39]/); // the file of another user; a request while the task ends
  const project = unique("files");
  const script = `mkdir /data/v1; echo kept >/data/v1/rows; head -c 3000000 /dev/zero | tr '\\0' x >/data/large
    ln -s /data/v1 /tmp/current; ln -s current/rows /tmp/latest; ln -s nothing /tmp/broken; mkfifo /tmp/pipe; echo x >/tmp/closed; chmod 0 /tmp/closed
    cd $MESOS_SANDBOX; mkdir out; echo result >out/report; ln -s out results; ln -s /data outside; echo ready; exec sleep 9999`;
  await up(project, { app: { command: sh(script), working_dir: "/tmp", volumes: ["data:/data"], cap_drop: ["ALL"] } });
  await expect.poll(() => mezzo("bob", "logs", `${project}/app`)).toContain("ready");
  await logIn(page, "bob", cluster.proxy); // Chromium downloads nothing from an unknown certificate authority
  await open(page, "Tasks", project);
  await tab(page, "Files");
  const main = page.getByRole("main");
  const path = page.getByRole("navigation", { name: "Path" }).getByRole("link");
  await expect(path).toHaveText(["container", "tmp"]);
  await expect(row(page, "broken")).toContainText("leads nowhere");
  await expect(row(page, "broken").or(row(page, "pipe")).getByRole("link")).toHaveCount(0);
  await accessible(page);
  await link(page, "closed").click();
  await expect(main).toContainText("the task's user may not read it");
  await page.goBack();
  await link(page, /^latest/).click();
  await expect(main).toContainText("kept");
  await expect(path).toHaveText(["container", "data", "v1", "rows"]);
  await page.goBack();
  await link(page, /^current\//).click();
  await expect(row(page, "rows")).toBeVisible();
  await path.first().click();
  await link(page, "data/").click();
  await link(page, "large").click();
  await expect(main).toContainText(/These are the first 256\sKiB/);
  const download = page.waitForEvent("download");
  await link(page, "Download").click();
  expect(readFileSync(await (await download).path(), "utf8") === "x".repeat(3_000_000)).toBe(true);

  await mezzo("bob", "stop", `${project}/app`);
  await expect(main).toContainText(/The task's output directory.*have ended with the task/);
  await expect(row(page, "stdout")).toHaveCount(1);
  await expect(row(page, "outside")).toContainText("leads nowhere in the output directory");
  await link(page, /^results\//).click();
  await link(page, "report").click();
  await expect(main.locator("pre")).toHaveText("result");
  await down(project);
});
