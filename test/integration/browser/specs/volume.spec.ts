import { writeFileSync } from "node:fs";
import { accessible, button, cluster, expect, link, logIn, mezzo, open, row, section, test, unique } from "./fixtures";

/** deploy starts a project of bob's, and returns the agent that has its volume. */
async function deploy(project: string): Promise<string> {
  const task = { image: "upload://busybox", network_mode: "none", deploy: { update_config: { monitor: "100ms" } } };
  const db = { ...task, command: ["sh", "-c", "head -c 3000000 /dev/urandom >/data/rows; exec sleep 9999"], volumes: ["data:/data"] };
  const up = (services: object) => {
    const volumes = { data: { "x-mezzo": { snapshots: "off" } } };
    writeFileSync(`${cluster.dir}/${project}.yaml`, JSON.stringify({ name: project, services, volumes }));
    return mezzo("bob", "up", "-f", `${project}.yaml`);
  };
  await up({ db });
  const host: string = JSON.parse(await mezzo("bob", "volumes", `--filter=${project}`, "-o", "json")).items[0].host;
  await up({ db, stuck: { ...task, command: "sleep 9999", deploy: { placement: { constraints: [`node.hostname == ${host}`] } } } });
  return host;
}

test("a volume shows its size and its snapshots, and a drain its plan", async ({ page }) => {
  const project = unique("store");
  const volume = `${project}_data`;
  const host = await deploy(project);
  await logIn(page, "test");
  await open(page, "Agents", host);
  await button(page, "Drain").click();
  const dialog = page.getByRole("dialog");
  const planned = (name: string) => dialog.getByRole("listitem").filter({ hasText: name }).first();
  await expect(planned(`${project}/stuck.1`)).toContainText(/will be down.*constraint/);
  await expect(planned(`${project}/db.1`)).toContainText("moves with its data");
  await expect(dialog).toContainText("1 service will be down");
  await accessible(page);
  await button(dialog, "Cancel").click();

  await section(page, "Volumes");
  await expect(row(page, volume)).toContainText(/off.*2\.9\sMiB/);
  await open(page, "Volumes", volume);
  const main = page.getByRole("main");
  await expect(main).toContainText("No snapshot exists");
  await mezzo("bob", "volumes", "protect", volume);
  await expect(page.getByRole("table", { name: "snapshots" })).toContainText("good");
  await accessible(page);
  await link(page, project).click();
  await expect(page.getByRole("table", { name: "volumes" }).getByRole("row")).toHaveText([/Name/, /_data\s*protected/]);
  await mezzo("bob", "down", "--volumes", "-f", `${project}.yaml`);
});
