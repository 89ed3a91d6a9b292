package zone

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

func liveBytes() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// TestMemoryOfOneAccount has 100 tasks with 64 named ports, in four networks of two roles.
func TestMemoryOfOneAccount(t *testing.T) {
	const limit = 8 << 20
	var tasks strings.Builder
	for i := range 100 {
		fmt.Fprintf(&tasks, `endpoints { id: %d address: 10.64.1.%[1]d ready: true discovery_name: "t_%[1]d" framework_name: "f" `, i+1)
		for port := range 64 {
			fmt.Fprintf(&tasks, `ports { name: "%d" number: 1 } `, port)
		}
		tasks.WriteString("} ")
	}
	c := cluster{Zone: Zone{limit: limit}}
	networks := []string{"mezzo/a", "mezzo/b"}
	has := func(tenant, network string) bool {
		client := Client{Tenant: tenant, Networks: []string{network}}
		return c.For(client).Lookup(client, "x."+Domain).Exists
	}
	const small = `services { address: 10.127.0.1 name: "x" }`
	for _, network := range networks {
		c.send(t, "r hostile", network, tasks.String())
		c.send(t, "s hostile", network, tasks.String())
	}
	c.send(t, "r other", "mezzo", small)
	c.send(t, "t hostile", "mezzo", small)
	before := liveBytes()
	for _, network := range networks {
		has("r hostile", network)
		has("s hostile", network)
	}
	if grown := liveBytes() - before; grown > limit*5/4 {
		t.Errorf("the indexes take %d MiB, and the limit is %d MiB", grown>>20, limit>>20)
	}
	if !has("r other", "mezzo") || has("t hostile", "mezzo") {
		t.Error("the limit must apply to the hostile account, and only to that one")
	}
	c.send(t, "r hostile", networks[0], `drop: true`)
	if !has("t hostile", "mezzo") {
		t.Error("a name is missing although there is room again")
	}
}
