package containerizer

import (
	"testing"
	"time"

	"github.com/containerd/cgroups/v3/cgroup1/stats"
	"github.com/containerd/containerd/api/types"
	"github.com/containerd/typeurl/v2"
)

// TestMissingMemoryIsUnknown checks that a shim's metrics without a memory cgroup don't count as 0 bytes.
func TestMissingMemoryIsUnknown(t *testing.T) {
	for _, memory := range []*stats.MemoryStat{nil, {Usage: &stats.MemoryEntry{Usage: 1}}} {
		data, err := typeurl.MarshalAnyToProto(&stats.Metrics{CPU: &stats.CPUStat{}, Memory: memory})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := decodeMetrics(&types.Metric{Data: data}, time.Now()); (err != nil) != (memory == nil) {
			t.Errorf("memory {%v}: got the error %v", memory, err)
		}
	}
}
