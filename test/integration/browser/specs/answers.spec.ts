// A dialog lets the user answer the leader's questions about data.

import { accessible, act, button, expect, logIn, mezzo, test, unique } from "./fixtures";
import { down, up, visit } from "./project";

test("a scale asks about a second writer, and an answer counts only for its number", async ({ page }) => {
  const project = unique("writers");
  await up(project, { db: { volumes: ["data:/data"] } });
  await logIn(page, "bob");
  await visit(page, `services/bob/${project}/db`);
  await act(page, "Scale", `mezzo scale ${project}/db=2 --share-data`, async (dialog) => {
    const share = dialog.getByRole("radiogroup", { name: /can destroy a database/ }).getByRole("radio", { name: "write to it together" });
    for (const replicas of ["3", "2"]) {
      await dialog.getByLabel("Replicas", { exact: true }).fill(replicas);
      await expect(button(dialog, "Scale")).toHaveAccessibleDescription("Choose what happens to the data.");
      await share.check();
      await expect(button(dialog, "Scale")).toBeEnabled();
    }
    await accessible(page);
  });
  await expect(page.getByRole("main")).toContainText("2 of 2 ready");
  await down(project);
});

test("a rollback asks about data that the earlier release does not mount", async ({ page }) => {
  const project = unique("paths");
  await up(project, { db: {} });
  await up(project, { db: { volumes: ["data:/data"] } });
  await mezzo("bob", "exec", `${project}/db`, "touch", "/data/rows");
  await logIn(page, "bob");
  await visit(page, `services/bob/${project}/db`);
  await act(page, "Roll back", `mezzo rollback ${project}/db --leave-data`, async (dialog) => {
    await expect(button(dialog, "Roll back")).toHaveAccessibleDescription("Choose what happens to the data.");
    await dialog.getByRole("radiogroup", { name: `${project}_data` }).getByRole("radio").check();
  });
  await expect.poll(() => mezzo("bob", "exec", `${project}/db`, "ls", "/").catch(() => "data")).not.toContain("data");
  await down(project);
});
