import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { accessible, button, cluster, expect, link, logIn, mezzo, open, row, tab, test, type User, unique } from "./fixtures";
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

test("a container's files go only to those who get them with mezzo cp, and never as a page", async ({ page, browser }) => {
  const project = unique("page");
  await up(project, { app: { command: sh("echo '<script>alert(1)</script>' >/tmp/a.html; echo ready; exec sleep 9999"), working_dir: "/tmp" } });
  await expect.poll(() => mezzo("bob", "logs", `${project}/app`)).toContain("ready");
  await logIn(page, "bob", cluster.proxy);
  await open(page, "Tasks", project);
  await tab(page, "Files");
  await link(page, "a.html").click();
  await expect(page.getByRole("main").locator("pre")).toHaveText("<script>alert(1)</script>");
  const file = new URL((await link(page, "Download").getAttribute("href")) ?? "");
  expect((await page.request.get(file.href)).headers()).toMatchObject({
    "content-type": "application/octet-stream",
    "content-disposition": "attachment; filename=a.html",
    "content-security-policy": "default-src 'none'; sandbox",
  });

  const secrets: Record<string, string> = { ...cluster.secrets };
  const [operator, denied] = [unique("ops"), unique("ops")];
  for (const user of [operator, denied]) {
    secrets[user] = await mezzo("test", "user", "add", user, "--access=operator", "--no-team");
    const login = ["login", `--master=${cluster.masters.join()}`, "--ca-cert=authority.crt", user];
    execFileSync(cluster.bin, login, { input: secrets[user], env: { HOME: `${cluster.dir}/home/${user}` }, cwd: cluster.dir, stdio: "pipe" });
  }
  await mezzo("test", "acl", "deny", denied, "attach_containers_input");
  for (const [user, status] of Object.entries({ bob: 200, ann: 404, vic: 403, [operator]: 200, [denied]: 403 })) {
    const copies = () => mezzo(user as User, "cp", "--team=bob", `${project}/app:/tmp/a.html`, unique("copy")).then(() => true, () => false);
    await expect.poll(copies, `mezzo cp as ${user}`).toBe(status === 200);
    const other = await browser.newPage();
    await other.goto(cluster.proxy);
    await other.getByLabel("User name").fill(user);
    await other.getByLabel("Secret").fill(secrets[user]);
    await button(other, "Log in").click();
    await expect(button(other, "Log out")).toBeVisible();
    file.searchParams.set("mezzo_key", await other.evaluate(() => localStorage[`mezzo.key:${location.pathname}`]));
    for (const url of [file.href, file.href.replace("/file?", "/files?")]) {
      await expect.poll(async () => (await other.request.get(url)).status(), `${user} at ${url}`).toBe(status);
    }
    await other.close();
  }
  await down(project);
});
