package main

import (
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// TestReport feeds report hand-written `go test -json` events, and checks its summary and its error.
func TestReport(t *testing.T) {
	// Each case concatenates some of these events. An event without "Test" is about the whole
	// package.
	pass := `{"Action":"pass","Package":"p","Test":"TestA"}` + "\n"
	skip := `{"Action":"output","Package":"p","Test":"TestB","Output":"    b_test.go:3: no kernel for it\n"}
{"Action":"skip","Package":"p","Test":"TestB"}` + "\n"
	skipFor := func(reason string) string { return strings.Replace(skip, "no kernel for it", reason, 1) }
	slow := `{"Action":"pass","Package":"p","Test":"TestE","Elapsed":2}
{"Action":"pass","Package":"p","Test":"TestF","Elapsed":9}` + "\n"
	fail := `{"Action":"output","Package":"p","Test":"TestC","Output":"    got 1, want 2\n"}
{"Action":"fail","Package":"p","Test":"TestC"}` + "\n"
	failWithLog := `{"Action":"output","Package":"p","Test":"TestC","Output":"    c_test.go:7: got:\n        1\n    daemon.go:9: its log:\n` +
		strings.Repeat(`        started\n`, 30) + `"}` + "\n" + fail
	broken := `{"Action":"output","Package":"q","Output":"panic: boom\n"}
{"Action":"fail","Package":"q"}` + "\n"
	passPackage := `{"Action":"pass","Package":"p"}` + "\n"
	failPackage := `{"Action":"fail","Package":"p"}` + "\n"
	unfinished := `{"Action":"output","Package":"p","Test":"TestD","Output":"panic: test timed out\n"}` + "\n"
	for _, tc := range []struct {
		name, in     string
		allowedSkips []string
		want         []string // parts of the output
		err          string   // part of the error; "" for success
	}{
		{"passes", pass + passPackage, nil, []string{"1 passed, 0 failed, 0 skipped"}, ""},
		{"nothing ran", "", nil, nil, "no test ran"},
		{"expected skip", pass + skip + passPackage, []string{"p.TestB"}, []string{"SKIP p.TestB: b_test.go:3: no kernel for it"}, ""},
		{"unexpected skip", pass + skip + passPackage, nil, []string{"not expected"}, "1 tests were skipped"},
		{"long test", pass + skipFor(testenv.LongReason) + passPackage, nil, []string{"1 for test-long"}, ""},
		{"later tier", pass + skipFor(testenv.RestReason) + passPackage, nil, []string{"0 skipped, 1 left for test-all"}, ""},
		{"slowest first", pass + slow + passPackage, nil, []string{"slowest tests:\n     9 s  p.TestF\n     2 s  p.TestE\n3 passed"}, ""},
		{"failure shows its output", pass + fail, nil, []string{"FAIL p.TestC", "got 1, want 2", "1 passed, 1 failed"}, "1 failed"},
		{"error follows a long log", failWithLog, nil, []string{"messages of p.TestC:\n    c_test.go:7: got:\n        1\nFAIL p "}, "1 failed"},
		{"error ends a long message", strings.Replace(failWithLog, `        1\n`, strings.Repeat(`        1\n`, 9)+`        why\n`, 1), nil,
			[]string{"messages of p.TestC:\n    c_test.go:7: got:\n        1\n        …\n        1\n        1\n        why\nFAIL p "}, "1 failed"},
		{"package fails outside a test", pass + passPackage + broken, nil, []string{"panic: boom"}, "1 failed"},
		{"a failed test counts once", fail + failPackage, nil, nil, "1 failed"},
		{"a failed test and a broken package both count", fail + failPackage + broken, nil, nil, "2 failed"},
		{"test never finishes", pass + unfinished + failPackage, nil, []string{"p.TestD", "test timed out"}, "1 failed"},
		{"input ends during a test", pass + unfinished, nil, []string{"p.TestD", "test timed out"}, "1 failed"},
		{"non-JSON output is passed through", "go: no such module\n", nil, []string{"go: no such module"}, "no test ran"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			allowedSkips := map[string]bool{}
			for _, e := range tc.allowedSkips {
				allowedSkips[e] = true
			}
			var out strings.Builder
			results := newTally(&out, allowedSkips)
			results.read(strings.NewReader(tc.in))
			err := results.finish()
			if tc.err == "" {
				if err != nil {
					t.Errorf("report: %v, want success", err)
				}
			} else if err == nil || !strings.Contains(err.Error(), tc.err) {
				t.Errorf("report: %v, want %q", err, tc.err)
			}
			for _, w := range tc.want {
				if !strings.Contains(out.String(), w) {
					t.Errorf("output lacks %q:\n%s", w, out.String())
				}
			}
		})
	}
}
