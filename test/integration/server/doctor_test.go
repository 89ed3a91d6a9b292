package server

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// TestDoctorFindsNoFailure allows warnings, such as those about Debian's runc and a clock without a time server.
func TestDoctorFindsNoFailure(t *testing.T) {
	s := setUp(t)
	// A starved machine may miss one of the doctor's deadlines.
	s.Until(t, "the doctor finds no failure", func() error {
		out, code, err := s.Try(t.Context(), s.n1, "mezzo doctor -o json")
		if err != nil {
			return err
		}
		var report struct{ Findings []struct{ ID, Detail string } }
		if err := json.NewDecoder(strings.NewReader(out)).Decode(&report); err != nil { // ignores stderr, which follows
			return fmt.Errorf("%w in:\n%s", err, out)
		}
		t.Logf("exit code %d, findings %+v", code, report.Findings)
		if code > 1 {
			return fmt.Errorf("exit code %d", code)
		}
		return nil
	})
}
