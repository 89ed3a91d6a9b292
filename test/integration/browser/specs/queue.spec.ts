import { accessible, expect, heading, logIn, mezzo, row, run, section, test, unique } from "./fixtures";

test("the queue shows places, reasons, arrays and gangs", async ({ page }) => {
  const script = '[ "$MEZZO_ARRAY_INDEX" != 0 ] && exec sleep 9999';
  const array = await run("bob", unique("frames"), script, "--array=3", "--parallel=1");
  const film = await run("bob", unique("film"), "true", `--after-any=${array}`);
  const huge = await run("bob", unique("huge"), "true", "--cpus=100", "--wait=0s", "--priority=-1");
  const gang = await run("bob", unique("train"), "true", "--gang=2", `--after-any=${array}`, "--priority=-2");
  await logIn(page, "test");
  await section(page, "Queue");
  const cells = (id: string) => page.getByRole("row").filter({ has: page.getByRole("link", { name: new RegExp(`^${id}`) }) });
  await expect(cells(array)).toContainText("array of 3: 0 succeeded, 1 failed, 1 running");
  await expect(cells(array).locator(".status")).toHaveClass(/tone-warn/);
  await expect(cells(film)).toContainText(`Waits for the end of ${array}`);
  await expect(cells(film).getByRole("cell").nth(2)).toHaveText("2");
  await expect(cells(huge)).toContainText(/Waits for capacity: .*(100 CPUs|cpus:100)/);
  await expect(cells(gang)).toContainText("gang of 2");
  await accessible(page);

  await cells(array).getByRole("link").click();
  await expect(heading(page)).toHaveText(array);
  await expect(page.getByRole("main")).toContainText(script);
  await expect(page.getByRole("progressbar")).toContainText("Of 3: 0 succeeded, 1 failed, 1 running, 1 waiting");
  await expect(page.getByRole("heading", { level: 2 })).toHaveText(["Failed", "Running", "Waiting"]);
  await expect(row(page, `${array}.0`)).toContainText("failed");
  await accessible(page);
  await row(page, `${array}.0`).getByRole("link").click();
  await expect(page.getByRole("main")).toContainText("Failed with exit code 1");
  await mezzo("bob", "queue", "kill", gang, film, huge, array);

  await section(page, "Queue");
  await page.getByRole("link", { name: "Ended jobs of bob" }).click();
  await expect(row(page, array)).toContainText("3 of 3 elements did not succeed");
  await expect(row(page, array)).toContainText(/(unknown|\ds) of [\d.]+[sm]/);
  await accessible(page);
});

test("an array of 100,000 is one row and a short page", async ({ page }) => {
  const array = (await mezzo("bob", "run", "-d", `--name=${unique("large")}`, "--array=100000", "--hold", "upload://busybox", "true")).trim();
  await logIn(page, "bob");
  await section(page, "Tasks");
  await expect(row(page, "100,000 elements")).toHaveCount(1);
  await row(page, "100,000 elements").getByRole("link").click();
  await expect(heading(page)).toHaveText(array);
  await expect(row(page, `${array}.`)).toHaveCount(20);
  await mezzo("bob", "queue", "kill", array);
});
