package startheap

import (
	"os"
	"runtime"
	"runtime/metrics"
	"testing"
	"time"
)

// TestDefaultReturns checks that a daemon does not keep the large heap. test/integration/commands checks the delay itself.
func TestDefaultReturns(t *testing.T) {
	if os.Getenv("GOGC") != "" {
		return // the package does nothing then
	}
	percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		runtime.GC()
		if metrics.Read(percent); percent[0].Value.Uint64() == 100 {
			return
		}
	}
	t.Errorf("GOGC is still %d after many collections", percent[0].Value.Uint64())
}
