package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// identity names a mutant in a way that survives changes of other functions.
type identity struct{ file, function, operator, change string }

// mutant is one small change of the code.
type mutant struct {
	identity
	id, line int
	outcome  outcome
	killer   string // the test that noticed it
}

type outcome string

const (
	untried    outcome = "untried"    // the run was interrupted
	killed     outcome = "killed"     // a test failed, crashed or ran out of memory
	timedOut   outcome = "timeout"    // a test did not end
	unreached  outcome = "unreached"  // no test runs the code
	uninfected outcome = "uninfected" // the mutant has the original's value whenever a test reaches it
	survived   outcome = "survived"   // the mutant behaves differently, and all tests pass
)

func (o outcome) noticed() bool { return o == killed || o == timedOut }

// String returns the mutant's line in a results file.
func (m *mutant) String() string {
	return fmt.Sprintf("%s\t%s:%d\t%s\t%s\t%s\t%s", m.outcome, m.file, m.line, m.function, m.operator, m.change, m.killer)
}

func bySource(a, b *mutant) int {
	return cmp.Or(cmp.Compare(a.file, b.file), cmp.Compare(a.line, b.line), cmp.Compare(a.id, b.id))
}

func writeResults(path string, mutants []*mutant) error {
	var text bytes.Buffer
	for _, m := range mutants {
		fmt.Fprintln(&text, m)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, text.Bytes(), 0o644)
}

// readSurvivors returns the mutants in a results file that no test has noticed.
func readSurvivors(path string) (map[identity]bool, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	survivors := map[identity]bool{}
	for line := range strings.Lines(string(text)) {
		fields := strings.Split(line, "\t")
		if len(fields) != 6 {
			return nil, fmt.Errorf("%s is not a results file: %q does not have six columns", path, line)
		}
		if !outcome(fields[0]).noticed() {
			file, _, _ := strings.Cut(fields[1], ":")
			survivors[identity{file, fields[2], fields[3], fields[4]}] = true
		}
	}
	return survivors, nil
}

// report prints the survivors, and the scores of each file, of each operator and in total.
func report(w io.Writer, mutants []*mutant) {
	var files []string
	tried, noticed := map[string]int{}, map[string]int{}
	for _, m := range mutants {
		if m.outcome == untried {
			continue
		}
		if !m.outcome.noticed() {
			fmt.Fprintln(w, m)
		}
		files = append(files, m.file)
		for _, group := range []string{m.file, m.operator, "total"} {
			tried[group]++
			if m.outcome.noticed() {
				noticed[group]++
			}
		}
	}
	fmt.Fprintln(w, "\nmutants  survivors  noticed")
	for _, group := range slices.Concat(slices.Compact(files), operators, []string{"total"}) {
		if n := tried[group]; n > 0 {
			fmt.Fprintf(w, "%7d  %9d  %6d%%  %s\n", n, n-noticed[group], 100*noticed[group]/n, group)
		}
	}
}
