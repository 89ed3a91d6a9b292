package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"mezzo/internal/testenv"
)

// event is one line of `go test -json` (cmd/test2json).
type event struct {
	Action, Package, Test, Output, ImportPath string
	Elapsed                                   float64
}

// test names a test or subtest. Without a name, it stands for the whole package.
type test struct{ pkg, name string }

func (x test) String() string { return strings.TrimSuffix(x.pkg+"."+x.name, ".") }

// tally accumulates the results of a test run.
type tally struct {
	out          io.Writer       // receives the summary
	allowedSkips map[string]bool // by "package.Test"

	expected int // the number of packages in the run; 0 if that is unknown
	ended    int // the number of packages that have ended

	passed     int                    // the number of tests that have passed
	failed     []test                 // includes packages that failed although none of their tests did, e.g. with a build error
	skipped    []string               // "package.Test: reason"
	unexpected []test                 // skipped, and not in allowedSkips
	left       []test                 // skipped, because they belong to `make test-all`
	long       int                    // the number of tests that were skipped because they belong to `make test-long`
	took       map[test]float64       // seconds, for each test and package that has ended and is not in left
	running    map[string]*packageRun // packages that have not finished, by import path
}

func newTally(out io.Writer, allowedSkips map[string]bool) *tally {
	return &tally{out: out, allowedSkips: allowedSkips, took: map[test]float64{}, running: map[string]*packageRun{}}
}

// packageRun is the state of a package whose tests are running.
type packageRun struct {
	failed bool              // one of its tests has failed
	output map[string][]byte // output of unfinished tests, by name; "" is the package itself
}

// read adds the events of one `go test -json`.
func (t *tally) read(in io.Reader) {
	r := bufio.NewReader(in)
	for {
		line, err := r.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) == nil {
			t.add(e)
		} else {
			fmt.Fprintf(t.out, "%s", line) // not an event, but a message from the go command
		}
		if err != nil {
			break
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.running)) { // go test was killed before these finished
		t.add(event{Action: "fail", Package: name})
	}
}

// finish prints the end of the summary. It returns an error if the run counts as failed.
func (t *tally) finish() error {
	for _, s := range t.skipped {
		fmt.Fprintln(t.out, "SKIP", s)
	}
	t.printSlowest("packages", func(x test) bool { return x.name == "" })
	t.printSlowest("tests", func(x test) bool {
		top, _, _ := strings.Cut(x.name, "/")
		return x.name != "" && (x.name == top || t.took[x] > t.took[test{x.pkg, top}]) // a test's time lacks that of parallel subtests
	})
	for _, x := range t.failed {
		fmt.Fprintln(t.out, "failed:", x)
	}
	fmt.Fprintf(t.out, "%d passed, %d failed, %d skipped, %d left for test-all, %d for test-long\n",
		t.passed, len(t.failed), len(t.skipped), len(t.left), t.long)
	switch {
	case len(t.failed) > 0:
		return fmt.Errorf("%d failed", len(t.failed))
	case t.passed == 0:
		return errors.New("no test ran")
	case len(t.unexpected) > 0:
		return fmt.Errorf("%d tests were skipped that should have run", len(t.unexpected))
	}
	return nil
}

// printSlowest prints the 15 slowest of the selected tests or packages, unless they took less than a second.
func (t *tally) printSlowest(what string, selected func(test) bool) {
	all := slices.DeleteFunc(slices.Collect(maps.Keys(t.took)), func(x test) bool { return !selected(x) || t.took[x] < 1 })
	slices.SortFunc(all, func(a, b test) int { return cmp.Compare(t.took[b], t.took[a]) })
	for i, x := range all[:min(len(all), 15)] {
		if i == 0 {
			fmt.Fprintf(t.out, "slowest %s:\n", what)
		}
		fmt.Fprintf(t.out, "%6.0f s  %v\n", t.took[x], x)
	}
}

// add processes one event. It buffers a test's output until the test ends, and prints it only if the
// test failed.
func (t *tally) add(e event) {
	key := test{e.Package, e.Test}
	switch e.Action {
	case "build-output":
		fmt.Fprint(t.out, e.Output)
		return
	case "output", "pass", "fail", "skip": // handled below
	default:
		return
	}
	p := t.running[e.Package]
	if p == nil {
		p = &packageRun{output: map[string][]byte{}}
		t.running[e.Package] = p
	}
	if e.Action == "output" {
		p.output[e.Test] = append(p.output[e.Test], e.Output...)
		return
	}
	text := string(p.output[e.Test])
	delete(p.output, e.Test)
	t.took[key] = e.Elapsed
	if e.Test == "" { // the result of the whole package
		t.addPackage(e, text)
		return
	}
	switch e.Action {
	case "pass":
		t.passed++
	case "fail":
		t.failed = append(t.failed, key)
		p.failed = true
		fmt.Fprintf(t.out, "FAIL %s\n%s", key, text)
		t.repeatMessages(key, text)
	case "skip":
		t.addSkip(key, skipReason(text))
	}
}

// testMessage matches a message from a test's own file. The daemons' logs come from the harnesses' files.
var testMessage = regexp.MustCompile(`(?m)^    \w+_test\.go:\d+:.*\n(?:        .*\n)*`)

// abridge keeps the first two and the last three lines of a message. A command that has failed prints its error last.
func abridge(message string) string {
	lines := slices.Collect(strings.Lines(message))
	if len(lines) > 6 {
		lines = slices.Replace(lines, 2, len(lines)-3, "        …\n")
	}
	return strings.Join(lines, "")
}

// repeatMessages prints the last two messages of a failed test again if its output is longer than a screen, because the daemons'
// logs follow them and push them out of sight.
func (t *tally) repeatMessages(x test, text string) {
	if messages := testMessage.FindAllString(text, -1); len(messages) > 0 && strings.Count(text, "\n") > 24 {
		fmt.Fprintf(t.out, "the last messages of %s:\n", x)
		for _, message := range messages[max(0, len(messages)-2):] {
			fmt.Fprint(t.out, abridge(message))
		}
	}
}

func (t *tally) addSkip(x test, reason string) {
	switch {
	case strings.HasSuffix(reason, testenv.RestReason):
		t.left = append(t.left, x)
		delete(t.took, x)
	case strings.HasSuffix(reason, testenv.LongReason):
		t.long++
	case t.allowedSkips[x.String()]:
		t.skipped = append(t.skipped, fmt.Sprintf("%v: %s", x, reason))
	default:
		t.unexpected = append(t.unexpected, x)
		t.skipped = append(t.skipped, fmt.Sprintf("%v (not expected): %s", x, reason))
	}
}

// addPackage processes the result of a package. If it failed, addPackage also prints the output of its
// unfinished tests, which is where go test reports a timeout or a crash.
func (t *tally) addPackage(e event, text string) {
	p := t.running[e.Package]
	delete(t.running, e.Package)
	d := time.Duration(e.Elapsed * float64(time.Second)).Round(time.Millisecond)
	t.ended++
	switch e.Action {
	case "pass":
		if t.expected > 0 {
			fmt.Fprintf(t.out, "ok   %-44s %-10s %d of %d\n", e.Package, d, t.ended, t.expected)
		} else {
			fmt.Fprintf(t.out, "ok   %-44s %s\n", e.Package, d)
		}
	case "fail":
		for _, name := range slices.Sorted(maps.Keys(p.output)) {
			fmt.Fprintf(t.out, "UNFINISHED %s.%s\n%s", e.Package, name, p.output[name])
		}
		if !p.failed {
			t.failed = append(t.failed, test{pkg: e.Package})
		}
		fmt.Fprintf(t.out, "FAIL %-44s %s\n%s", e.Package, d, text)
	}
}

// skipReason returns why a test was skipped: the last line of its own output.
func skipReason(text string) string {
	last := ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "=== ") && !strings.HasPrefix(line, "--- ") {
			last = line
		}
	}
	return last
}
