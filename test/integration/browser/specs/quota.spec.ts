import { act, button, expect, follower, logIn, mezzo, test, unique } from "./fixtures";

test("a new limit keeps the rest of a quota", async ({ page }) => {
  const role = unique("team");
  await mezzo("test", "roles", "quota", "set", role, "--guarantee=cpus:0.5", "--force");
  await logIn(page, "test", `${await follower()}#/roles/${role}`); // the navigation calls them roles or teams
  await act(page, "Set quota", `mezzo roles quota set ${role} --limit='cpus:2;mem:1536MiB'`, async (dialog) => {
    await dialog.getByLabel("cpus limit").fill("0.25");
    await expect(dialog).toContainText("above its limit");
    await expect(button(dialog, "Set quota")).toBeDisabled();
    await dialog.getByLabel("cpus limit").fill("2");
    await dialog.getByLabel("mem limit").fill("1.5G");
  });
  const quota = JSON.parse(await mezzo("test", "roles", "quota", "get", role, "-o", "json"));
  await mezzo("test", "roles", "quota", "rm", role);
  expect(quota).toMatchObject({ guarantee: { cpus: 0.5 }, limit: { cpus: 2, mem: 1536 } });
});
