import { defineConfig } from "@playwright/test";
import { launchOptions } from "./chromium.mjs";

// The timeouts are as generous as testenv.Timeout, because the tests also run on busy machines.
const patience = Number(process.env.MEZZO_PATIENCE_SECONDS ?? 180) * 1000;

export default defineConfig({
  testDir: "specs",
  outputDir: "node_modules/.results",
  reporter: "list",
  workers: 1,
  forbidOnly: !process.env.MEZZO_UI,
  // On an overloaded machine a leader can lose its lease, and the page then rightly logs failed requests.
  retries: process.env.MEZZO_UI ? 0 : 1,
  maxFailures: process.env.MEZZO_UI ? 0 : 3,
  timeout: 10 * patience,
  expect: { timeout: patience },
  use: {
    launchOptions,
    actionTimeout: patience,
    ignoreHTTPSErrors: true, // the cluster has its own authority
    contextOptions: { reducedMotion: "reduce" },
    screenshot: "only-on-failure",
  },
});
