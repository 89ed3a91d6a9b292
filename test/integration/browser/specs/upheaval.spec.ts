import { act, cluster, control, expect, logIn, mezzo, mezzoUI, open, row, run, section, tab, test, unique } from "./fixtures";

test("open pages and their sessions outlast a failover", async ({ page, context, expected }) => {
  test.skip(cluster.masters.length < 3, "a failover needs three masters");
  expected.push(/status of 50[23]|net::ERR_|WebSocket connection/);
  const name = unique("counter");
  await run("ann", name, "i=0; while :; do echo n$((i+=1)); sleep 0.2; done");
  await logIn(page, "ann");
  await open(page, "Tasks", name);
  await tab(page, "Logs");
  const numbers = async () => [...(await page.getByRole("log").innerText()).matchAll(/n(\d+)/g)].map((m) => Number(m[1]));
  await expect.poll(numbers).toContain(1);
  const ui = await mezzoUI("ann"); // at the leader, which is about to die
  try {
    const tunnel = await context.newPage();
    await tunnel.goto(ui.url);
    await section(tunnel, "Tasks");
    await expect(row(tunnel, name)).toBeVisible();

    await control("kill-leader");
    const later = unique("later");
    await run("ann", later, "exec sleep 9999");
    await expect(row(tunnel, later)).toBeVisible();
    await tunnel.close();
    await mezzo("ann", "kill", later);

    const written = Number((await mezzo("ann", "logs", "--tail=1", name)).slice(1));
    await expect.poll(async () => (await numbers()).at(-1)).toBeGreaterThan(written);
    const seen = await numbers();
    expect(seen, "no line is lost or repeated").toEqual(seen.map((_, i) => seen[0] + i));
    await act(page, "Kill", "mezzo kill");
  } finally {
    await ui.stop();
    await control("heal");
  }
});
