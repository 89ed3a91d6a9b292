// How the specs and measure.mjs start Chromium. Debian's headless shell is the same engine without a browser's own
// interface, which the full program would load again for each test.
export const launchOptions = { executablePath: "/usr/bin/chromium-headless-shell", args: ["--disable-gpu", "--no-proxy-server"] };
