// The test is outside the package, or its imports would be initialized first.
package lateinit_test

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"mezzo/internal/lateinit"
)

// TestHeldBack checks that Go has not run Prometheus's init function, and that jsonschema works after its late one. TestStartupIsCheap in
// test/integration/commands checks that the latter is late.
func TestHeldBack(t *testing.T) {
	if metrics, err := prometheus.DefaultGatherer.Gather(); err != nil || len(metrics) > 0 {
		t.Errorf("Prometheus's default registry has %d metrics (%v), so its init function has run", len(metrics), err)
	}
	lateinit.JSONSchema()
	for kind, isValid := range map[string]bool{"string": true, "no such type": false} { // Only the meta-schema knows the types.
		c := jsonschema.NewCompiler()
		if err := c.AddResource("s.json", map[string]any{"type": kind}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Compile("s.json"); (err == nil) != isValid {
			t.Errorf("a schema with the type %q: %v", kind, err)
		}
	}
}
