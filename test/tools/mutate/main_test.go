package main

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func example(t *testing.T) options {
	return options{packages: "./testdata/rules", tests: "./testdata/judge", out: filepath.Join(t.TempDir(), "results"), jobs: 2}
}

func checkRun(t *testing.T, o options, total, want string) {
	t.Helper()
	var out strings.Builder
	if err := run(t.Context(), &out, o); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(o.out)
	if err != nil {
		t.Fatal(err)
	}
	got := strings.NewReplacer("testdata/rules/rules.go:", "", "\t\n", "\n", "\t", " ").Replace(string(text))
	if diff := cmp.Diff(want, "\n"+got); diff != "" {
		t.Error(diff)
	}
	if !strings.HasSuffix(strings.Join(strings.Fields(out.String()), " "), total) {
		t.Errorf("the report does not end with %q:\n%s", total, &out)
	}
}

// The expected outcomes were worked out by hand from testdata.
func TestOutcomes(t *testing.T) {
	o := example(t)
	o.skip = "Later|Broken"
	checkRun(t, o, "20 8 60% total", `
killed 5 Admit operand age >= 18 → true judge.TestAdmit/child
survived 5 Admit operand member → true
killed 5 Admit boundary age >= 18 → > judge.TestAdmit/adult_(18)
uninfected 6 Admit operand open → true
survived 12 Counter.Drain assign c.calls++ → removed
survived 13 Counter.Drain assign c.calls++ → removed #2
killed 14 Counter.Drain boundary c.Left > 0 → >= judge.TestDrain
timeout 15 Counter.Drain assign c.Left -= 1 → removed judge.TestDrain
killed 22 Sign negate n < 0 → negated judge.TestSign
killed 22 Sign force n < 0 → true judge.TestSign
uninfected 22 Sign force n < 0 → false
killed 22 Sign boundary n < 0 → <= judge.TestSign
killed 25 Sign negate n <= 0 || n == 99 → negated judge.TestSign
uninfected 25 Sign force n <= 0 || n == 99 → true
killed 25 Sign force n <= 0 || n == 99 → false judge.TestSign
killed 25 Sign operand n <= 0 → false judge.TestSign
unreached 25 Sign operand n == 99 → false
killed 25 Sign boundary n <= 0 → < judge.TestSign
unreached 28 Sign call println(n) → removed
killed 34 Buffer assign size = 1 → removed judge.TestBuffer
`)

	retry := example(t)
	retry.retry = o.out
	retry.run = "Later"
	retry.operators = opOperand
	checkRun(t, retry, "3 2 33% total", `
uninfected 5 Admit operand member → true
killed 6 Admit operand open → true judge.TestLater
unreached 25 Sign operand n == 99 → false
`)
}

// A test that always fails would seem to notice every mutant.
func TestBrokenBaseline(t *testing.T) {
	if err := run(t.Context(), io.Discard, example(t)); err == nil || !strings.Contains(err.Error(), "FAIL: TestBroken") {
		t.Errorf("got %v, want the failure of TestBroken", err)
	}
}

func TestDraw(t *testing.T) {
	var all []*mutant
	for range 50 {
		all = append(all, &mutant{identity: identity{file: "a/plan.go"}}, &mutant{identity: identity{file: "a/drainplan.go"}})
	}
	draw := func(seed uint64) []*mutant {
		drawn, err := options{files: "plan.go", n: 10, seed: seed}.draw(io.Discard, all)
		if err != nil || len(drawn) != 10 || slices.ContainsFunc(drawn, func(m *mutant) bool { return m.file != "a/plan.go" }) {
			t.Fatalf("got %v and %v, want ten mutants of plan.go", drawn, err)
		}
		return drawn
	}
	if first := draw(1); !slices.Equal(first, draw(1)) || slices.Equal(first, draw(2)) {
		t.Error("the seed does not decide the draw")
	}
	if _, err := (options{files: "plan.go,typo.go"}).draw(io.Discard, all); err == nil {
		t.Error("an unknown file was accepted")
	}
}
