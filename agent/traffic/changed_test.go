package traffic_test

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"mezzo/agent/traffic"
	"mezzo/api/mesos/ids"
	"mezzo/api/wire/routes"
	"mezzo/network/view"
)

// TestSyncChangedEqualsSync compares a tracker that hears only of the changed containers with one that gets all endpoints. Nobody
// tells the former of a container that loses its address to another, nor of the end of a cooldown.
func TestSyncChangedEqualsSync(t *testing.T) {
	text := func(r *routes.Report) string {
		var lines []string
		for _, l := range r.GetLocals() {
			lines = append(lines, fmt.Sprint(string(l.GetOwner().GetId()), l.GetAddress(), l.GetReady()))
		}
		return fmt.Sprint(r.GetNumber(), slices.Sorted(slices.Values(lines)))
	}
	rapid.Check(t, func(t *rapid.T) {
		var full, partial traffic.Tracker[string]
		now, current := time.Unix(1e9, 0), map[ids.ContainerID][]traffic.Endpoint{}
		for range 30 {
			now = now.Add(rapid.SampledFrom([]time.Duration{0, 600 * time.Millisecond}).Draw(t, "pause"))
			id := rapid.SampledFrom([]ids.ContainerID{"a", "b", "c", "d"}).Draw(t, "container")
			address := netip.AddrFrom4([4]byte{10, 64, 4, rapid.ByteRange(1, 3).Draw(t, "address")})
			if len(current[id]) > 0 {
				address = current[id][0].Address
			}
			delete(current, id)
			for i, ready := range rapid.SliceOfN(rapid.Bool(), 0, 2).Draw(t, "tasks") {
				maps.DeleteFunc(current, func(other ids.ContainerID, in []traffic.Endpoint) bool {
					return other != id && in[0].Address == address
				})
				current[id] = append(current[id], traffic.Endpoint{
					Owner: view.Owner{ID: fmt.Sprint(id, i)}, Container: id, Local: view.Local{Address: address, Ready: ready}, Backend: true,
				})
			}
			want := text(full.Sync(now, slices.Concat(slices.Collect(maps.Values(current))...)))
			got := text(partial.SyncChanged(now, []ids.ContainerID{id}, func(id ids.ContainerID) []traffic.Endpoint { return current[id] }))
			if got != want {
				t.Fatalf("got the report %s, want %s", got, want)
			}
		}
	})
}

func TestSyncChangedVisitsFewContainers(t *testing.T) {
	var tracker traffic.Tracker[string]
	visits := 0
	for i := range 1000 {
		id := ids.ContainerID(fmt.Sprint(i))
		tracker.SyncChanged(time.Unix(1e9, 0), []ids.ContainerID{id}, func(id ids.ContainerID) []traffic.Endpoint {
			visits++
			return []traffic.Endpoint{{Owner: view.Owner{ID: string(id)}, Container: id, Local: view.Local{Address: routes.Addr(uint32(1 + i))}}}
		})
	}
	if visits != 1000 || tracker.Len() != 1000 {
		t.Errorf("1,000 launches took %d visits, and gave %d endpoints", visits, tracker.Len())
	}
}

// BenchmarkEventDuringRemoval measures one event of an agent that drains 1,000 tasks.
func BenchmarkEventDuringRemoval(b *testing.B) {
	var tracker traffic.Tracker[string]
	now := time.Unix(1e9, 0)
	for i := range 1000 {
		id := ids.ContainerID(fmt.Sprint(i))
		local := view.Local{Address: routes.Addr(uint32(1 + i)), Ready: true}
		tracker.SyncChanged(now, []ids.ContainerID{id}, func(id ids.ContainerID) []traffic.Endpoint {
			return []traffic.Endpoint{{Owner: view.Owner{ID: string(id)}, Container: id, Local: local, Backend: true}}
		})
		tracker.Hold(now, traffic.Target{Container: id}, "TERM")
	}
	for b.Loop() {
		tracker.Release(now)
		tracker.NextWake()
	}
}
