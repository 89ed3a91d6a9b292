package datapath

import (
	"os"
	"strconv"
	"testing"

	"mezzo/internal/hostchange"
)

func TestEnlargeFlowTable(t *testing.T) {
	const standard, large = 1 << 18, 512 << 30
	for _, c := range []struct {
		what                  string
		flows, size, tasks    int
		memory                uint64
		wantSize, wantBuckets int
	}{
		{"many idle tasks", 1000, standard, 1024, large, standard, standard},
		{"few busy tasks", standard, standard, 200, large, standard, standard},
		{"many busy tasks", standard/2 + 1, standard, 1024, large, 2 * standard, standard},
		{"even busier ones", 2 * standard, 2 * standard, 1024, large, 4 * standard, 2 * standard},
		{"their whole share", 4 * standard, 4 * standard, 1024, large, 4 * standard, standard},
		{"little memory", standard, standard, 1024, 6 << 30, standard * 3 / 2, standard},
		{"an operator's larger table", 8 * standard, 8 * standard, 4096, 8 << 30, 8 * standard, standard},
	} {
		table := flowTable(t.TempDir())
		for name, value := range map[string]int{"count": c.flows, "max": c.size, "buckets": standard} {
			if err := os.WriteFile(table.path(name), []byte(strconv.Itoa(value)+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		err := table.enlarge(hostchange.Notes(t.TempDir()), c.tasks, c.memory)
		if size, buckets := table.read("max"), table.read("buckets"); err != nil || size != c.wantSize || buckets != c.wantBuckets {
			t.Errorf("%s: got %d flows in %d buckets (%v), want %d in %d", c.what, size, buckets, err, c.wantSize, c.wantBuckets)
		}
	}
}
