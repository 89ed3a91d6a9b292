package agent

import (
	"slices"
	"testing"

	"mezzo/agent/core"
	"mezzo/agent/qos/disk"
	"mezzo/api/mesos/ids"
	"mezzo/containerizer/cache"
)

// TestCacheIsOneTarget checks that a cache counts once for its tenant, and that a verdict about it reaches only its tasks.
func TestCacheIsOneTarget(t *testing.T) {
	var evicted []ids.ContainerID
	w := &diskWatch{caches: cache.Open(t.TempDir(), "boot"), cacheUsers: map[ids.ContainerID][]ids.ContainerID{}}
	w.step = func(ev core.Event) {
		if e, ok := ev.(core.Evict); ok {
			evicted = append(evicted, e.Container)
		}
	}
	for _, container := range []string{"a", "b"} {
		if _, err := w.caches.Pin(container, "team", "key"); err != nil {
			t.Fatal(err)
		}
	}
	all := w.addCaches([]disk.Target{{Container: "a", Principal: "team"}, {Container: "b", Principal: "team"}, {Container: "c"}})
	if len(all) != 4 || all[3].Principal != "team" || !slices.Equal(all[3].Dirs, []string{w.caches.Of("a")}) {
		t.Fatalf("got %+v", all)
	}
	id := all[3].Container
	if got := []ids.ContainerID{all[0].Group, all[1].Group, all[2].Group}; !slices.Equal(got, []ids.ContainerID{id, id, ""}) {
		t.Errorf("the tasks are in the groups %q", got)
	}
	w.verdicts = []core.Event{core.Evict{Container: id}}
	if w.deliver(); !slices.Equal(evicted, []ids.ContainerID{"a", "b", id}) {
		t.Errorf("evicted %q", evicted)
	}
}
