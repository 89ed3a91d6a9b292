// Package browser drives Chromium against the web page of the built program, on a closed cluster with real tasks.
//
// TestBrowser starts the cluster, and then lets Playwright run the files in specs. They find everything by its role and
// its accessible name, as a screen reader does. A message on the console fails a test, unless that test expects it.
// specs/fixtures.ts has the helpers. TestLongBrowser runs the specs with the tag @long.
//
// The agents have no cgroups, so no task reaches a limit. The specs about limits get their answers from specs/master.ts.
//
//	go test ./test/integration/browser -grep terminal   # only the tests with this in their title
//	go test ./test/integration/browser -v -stay         # keep the cluster, until Ctrl-C; then, in another terminal:
//	test/integration/browser/again.sh --grep terminal   # run tests on it, with the page in ui/dist instead of the embedded one
//
// measure.mjs is no test: it measures the page's first paint and its memory (docs/reference/performance.md).
//
// A test that changes something creates its own objects, so that the tests can run in any order, and again.
package browser
