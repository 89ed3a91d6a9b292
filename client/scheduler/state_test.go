package scheduler_test

import (
	"context"
	"testing"

	"mezzo/client/mesoshttp/clienttest"
)

// TestExampleEnds runs the example framework, which must return however its task ends.
func TestExampleEnds(t *testing.T) {
	for _, state := range clienttest.EndStates {
		t.Log(state)
		t.Setenv("MEZZO_MASTER", clienttest.EndingMaster(t, state))
		_ = clienttest.Start(t, func(context.Context) error { Example(); return nil })()
	}
}
