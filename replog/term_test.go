package replog

import (
	"context"
	"testing"

	"mezzo/internal/testenv"
)

// TestResignOutlastsItsCaller resigns while the replica's loop is too busy to answer in time. If the term went on, no
// program would act as the leader, and no other could be elected.
func TestResignOutlastsItsCaller(t *testing.T) {
	t.Parallel()
	e := newEnsemble(t, 1, Config{})
	_, term := e.elect()
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	err := e.nodes[0].log.do(t.Context(), func(*loop) { _ = term.Resign(expired) })
	if err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the term has ended", func() bool {
		select {
		case <-term.Done():
			return true
		default:
			return false
		}
	})
	e.elect()
}
