// What all specs share. browser_test.go starts the cluster, and describes it in the file that MEZZO_CLUSTER names.

import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { promisify } from "node:util";
import { test as base, expect, type Locator, type Page } from "@playwright/test";

export { accessible } from "./axe";
export { expect };

/** test is an admin. ann and bob each have a team, with the image upload://busybox, and ann has the project shop. vic is a viewer. */
export type User = "test" | "ann" | "bob" | "vic";

export const cluster: { bin: string; dir: string; secrets: Record<User, string>; masters: string[]; proxy: string; control: string } =
  JSON.parse(readFileSync(process.env.MEZZO_CLUSTER ?? "", "utf8"));

const environment = (user: User) => ({ PATH: process.env.PATH, HOME: `${cluster.dir}/home/${user}` });

/** mezzo runs a command as a user, and returns its trimmed stdout. It throws if the command fails. */
export async function mezzo(user: User, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(cluster.bin, args, { env: environment(user), cwd: cluster.dir })).stdout.trim();
}

/** unique returns a name that no other test or run uses. */
export const unique = (prefix: string) => `${prefix}${randomBytes(3).toString("hex")}`;

/** run starts a shell script as a task, and returns its ID. */
export const run = (user: User, name: string, script: string, ...flags: string[]) =>
  mezzo(user, "run", "-d", `--name=${name}`, ...flags, "upload://busybox", "sh", "-c", script);

/** framework starts a Mesos framework with one task, whose ID is name. It returns a function that ends them. */
export async function framework(user: User, name: string, title = name, script = "exec sleep 9999"): Promise<() => Promise<unknown>> {
  const container = { type: "MESOS", mesos: { image: { type: "DOCKER", docker: { name: "upload://busybox" } } } };
  const file = `${cluster.dir}/${name}.json`;
  writeFileSync(file, JSON.stringify({ tasks: [{ name: title, task_id: { value: name }, command: { value: script }, container }] }));
  const child = spawn(cluster.bin, ["run", `--group=${file}`], { env: environment(user), stdio: "ignore" });
  const ended = once(child, "exit");
  await expect.poll(() => mezzo(user, "ps")).toMatch(new RegExp(`${name}\\S* +RUNNING`));
  return () => (child.kill("SIGINT"), ended);
}

/** control injects a fault, and returns the address of the leader afterwards. */
export const control = async (fault: "leader" | "kill-leader" | "heal") => (await fetch(`${cluster.control}/${fault}`)).text();

/** follower returns the page's address at a master that does not lead, if there is one. */
export async function follower(): Promise<string> {
  const leader = await control("leader");
  return `https://${cluster.masters.find((m) => m !== leader) ?? leader}/`;
}

/** mezzoUI starts `mezzo ui`, and returns the address that it prints. */
export async function mezzoUI(user: User): Promise<{ url: string; stop: () => Promise<unknown> }> {
  const child = spawn(cluster.bin, ["ui", "--print", "--port=0"], { env: environment(user), stdio: ["ignore", "pipe", "ignore"] });
  const ended = once(child, "exit");
  const [line] = await Promise.race([once(child.stdout, "data"), ended]);
  return { url: String(line).trim(), stop: () => (child.kill("SIGINT"), ended) };
}

export const button = (within: Page | Locator, name: string) => within.getByRole("button", { name, exact: true });
export const link = (within: Page | Locator, name: string | RegExp) => within.getByRole("link", { name, exact: true }).first();
export const heading = (page: Page) => page.getByRole("heading", { level: 1 });
export const row = (page: Page, text: string) => page.getByRole("row").filter({ hasText: text });

/** logIn opens the page, by default at a follower, and fills in the form. */
export async function logIn(page: Page, user: User, url?: string): Promise<void> {
  await page.goto(url ?? (await follower()));
  await page.getByLabel("User name").fill(user);
  await page.getByLabel("Secret").fill(cluster.secrets[user]);
  await button(page, "Log in").click();
  await expect(button(page, "Log out")).toBeVisible();
}

/** section opens a list from the navigation. */
export async function section(page: Page, name: string): Promise<void> {
  await link(page.getByRole("navigation", { name: "Sections" }), name).click();
  await expect(heading(page)).toHaveText(name);
}

/** open goes to the first object in a list whose row has a text. */
export async function open(page: Page, list: string, text: string): Promise<void> {
  await section(page, list);
  await row(page, text).getByRole("link").first().click();
  await expect(heading(page)).not.toHaveText(list);
}

/** tab opens a part of the current page. */
export const tab = (page: Page, name: string) => link(page.getByRole("navigation", { name: "Parts of this page" }), name).click();

/** act opens the dialog of an action, lets fill answer its questions, checks the command that it shows, and confirms. */
export async function act(page: Page, name: string, command: string, fill?: (dialog: Locator) => Promise<unknown>): Promise<void> {
  await button(page, name).click();
  const dialog = page.getByRole("dialog");
  await fill?.(dialog);
  await expect(dialog).toContainText(command);
  await button(dialog, name).click();
  const refusal = dialog.getByRole("alert");
  await expect.poll(async () => (await dialog.isHidden()) || (await refusal.isVisible())).toBe(true);
  expect(await refusal.allInnerTexts()).toEqual([]);
}

export const test = base.extend<{
  /** A test adds the console messages that it expects, such as /status of 401/. */
  expected: RegExp[];
}>({
  expected: [
    async ({ context }, use) => {
      const expected: RegExp[] = [];
      const problems: string[] = [];
      context.on("console", (m) => m.type() === "error" && problems.push(`${m.text()} at ${m.location().url}`));
      context.on("weberror", (e) => problems.push(`uncaught: ${e.error().stack}`));
      context.on("dialog", (d) => (problems.push(`a dialog: ${d.message()}`), d.dismiss()));
      if (process.env.MEZZO_UI) {
        await context.grantPermissions(["local-network-access"]); // Chromium takes a replaced page for a public one
        await context.route(
          (url) => /\/(assets\/[^/]+)?$/.test(url.pathname),
          async (route) => {
            const file = new URL(route.request().url()).pathname.match(/assets\/.*/)?.[0];
            if (file && !existsSync(`${process.env.MEZZO_UI}/${file}`)) return route.continue(); // after a redirect, the page is the embedded one
            const response = file ? undefined : await route.fetch(); // for its Content-Security-Policy
            await route.fulfill({ response, path: `${process.env.MEZZO_UI}/${file ?? "index.html"}` });
          },
        );
      }
      await use(expected);
      expect(problems.filter((p) => !expected.some((e) => e.test(p))), "errors on the console").toEqual([]);
    },
    { auto: true },
  ],
});
