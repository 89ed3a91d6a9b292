// Helpers for specs that deploy a project of bob's.

import { mkdirSync, writeFileSync } from "node:fs";
import type { Page } from "@playwright/test";
import { cluster, expect, mezzo } from "./fixtures";

/** quick lets a rollout succeed at once. */
export const quick = { update_config: { monitor: "100ms" } };

/** up deploys services, and waits for the outcome unless a flag says otherwise. All may mount the volume "data". */
export function up(project: string, services: Record<string, object>, ...flags: string[]): Promise<string> {
  const usual = { image: "upload://busybox", network_mode: "none", command: "sleep 9999", restart: "always", deploy: quick };
  const all = Object.fromEntries(Object.entries(services).map(([name, service]) => [name, { ...usual, ...service }]));
  const volumes = { data: { "x-mezzo": { snapshots: "off" } } };
  mkdirSync(`${cluster.dir}/${project}`, { recursive: true }); // or it would count as the new name of another project
  writeFileSync(`${cluster.dir}/${project}/compose.yaml`, JSON.stringify({ name: project, services: all, volumes }));
  return mezzo("bob", "up", "-f", `${project}/compose.yaml`, ...flags);
}

export const down = (project: string) => mezzo("bob", "down", "--volumes", "-f", `${project}/compose.yaml`);

/** sh returns the command for a shell script. */
export const sh = (script: string) => ["sh", "-c", script.replaceAll("$", () => "$$")];

/** visit goes to an address within the page, such as "services/bob/shop". */
export const visit = (page: Page, path: string) => page.evaluate((hash) => location.assign(hash), `#/${path}`);

/** problem returns the entries of the overview that have a text. A busy machine, or another test, may fill the short list. */
export async function problem(page: Page, text: string | RegExp) {
  await visit(page, "?problems=all");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Overview");
  return page.getByRole("main").getByRole("listitem").filter({ hasText: text });
}

/** spareAgent returns the agent that does not have the volume of the project shop. */
export const spareAgent = async () => ((await mezzo("test", "volumes", "--team=ann")).includes("a1 ") ? "a2" : "a1");
