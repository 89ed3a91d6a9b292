package hostids

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"mezzo/api/errs"
)

func mustOpen(t *testing.T, path string) *Table {
	t.Helper()
	table, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

// TestFirst checks that tenants get distinct, aligned ranges of host IDs, and keep them when the
// table is reopened. A range is identified by its first ID, which Table.First returns.
func TestFirst(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ids")
	table, seen := mustOpen(t, path), make(map[uint32]string)
	for i := range 300 {
		tenant := fmt.Sprint("role ", i)
		first, err := table.First(tenant)
		if err != nil {
			t.Fatal(err)
		}
		if other, taken := seen[first]; taken || first%Size != 0 || first < Lowest || first > Highest {
			t.Fatalf("%s got the range at %d, which is invalid or already belongs to %q", tenant, first, other)
		}
		seen[first] = tenant
	}
	again := mustOpen(t, path)
	for want, tenant := range seen {
		if got, err := again.First(tenant); got != want || err != nil {
			t.Fatalf("%s had the range at %d, and has %d, %v after a restart", tenant, want, got, err)
		}
	}
}

// TestReclaimIdleRange checks that a full table reclaims the range of an idle tenant. A tenant is
// idle if it has no process and First has not been called for it within maxLaunchDuration. The test
// uses a fake /proc and a table with only three usable ranges.
func TestReclaimIdleRange(t *testing.T) {
	table := mustOpen(t, filepath.Join(t.TempDir(), "ids"))
	table.proc = t.TempDir()
	const slots = 3
	table.reserved = []span{{first: Lowest + slots*Size, last: Highest}}
	ranges := make(map[string]uint32)
	for _, tenant := range []string{"runs", "launches", "idle"} {
		first, err := table.First(tenant)
		if err != nil {
			t.Fatal(err)
		}
		ranges[tenant] = first
		table.lastLookup[tenant] = time.Now().Add(-2 * maxLaunchDuration)
	}
	// The fake processes are one of the host (1), one of the tenant "runs" (77), and one that has
	// exited (78). uid_map reads "<first ID inside> <first ID on the host> <count>".
	for pid, text := range map[string]string{"1": "0 0 4294967295\n", "77": fmt.Sprintf(" 0 %d 65536\n", ranges["runs"]), "78": ""} {
		if err := errors.Join(os.Mkdir(filepath.Join(table.proc, pid), 0o755),
			os.WriteFile(filepath.Join(table.proc, pid, "uid_map"), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	// All three lookups were backdated. Renew this one, as a launch in progress would.
	if _, err := table.First("launches"); err != nil {
		t.Fatal(err)
	}
	if got, err := table.First("new"); got != ranges["idle"] || err != nil {
		t.Errorf("got %d, %v; want the idle tenant's %d", got, err, ranges["idle"])
	}
	if got, err := table.First("newer"); !errors.Is(err, errs.Exhausted) {
		t.Errorf("got %d, %v; want %v", got, err, errs.Exhausted)
	}
}

// TestUnreadableProc checks that a read error is not mistaken for the absence of a process, whose IDs
// would then be given to another tenant.
func TestUnreadableProc(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "77", "uid_map"), 0o755); err != nil { // reading it fails with EISDIR
		t.Fatal(err)
	}
	for _, proc := range []string{dir, filepath.Join(dir, "missing")} {
		if used, err := inUse(proc); err == nil {
			t.Errorf("inUse(%q) = %v, want an error", proc, used)
		}
	}
}

// TestOpenCorruptFile checks that Open reports a truncated file as errs.Corrupt.
func TestOpenCorruptFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ids")
	if err := os.WriteFile(path, []byte(`{"role a": 5242`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path); !errors.Is(err, errs.Corrupt) {
		t.Errorf("got %v, want %v", err, errs.Corrupt)
	}
}

// TestChoose checks that choose skips a tenant's preferred range if another tenant has it or it
// overlaps the subordinate IDs of a host user, and fails if no range is free.
func TestChoose(t *testing.T) {
	first, err := choose("a", nil, nil) // the preferred range, derived from a hash of the name
	if err != nil {
		t.Fatal(err)
	}
	// parseSubordinate reads the format of /etc/subuid: "<user>:<first ID>:<count>".
	for _, row := range []struct {
		name     string
		taken    map[string]uint32
		reserved []span
	}{
		{"another tenant has it", map[string]uint32{"b": first}, nil},
		{"a user of the host has its last ID", nil, parseSubordinate(fmt.Sprintf("ann:%d:5\n", first+Size-1))},
		{"a user of the host has its first ID", nil, parseSubordinate(fmt.Sprintf("#\nann:%d:101\n", first-100))},
	} {
		if got, err := choose("a", row.taken, row.reserved); got == first || err != nil {
			t.Errorf("%s, and it was chosen again: %d, %v", row.name, got, err)
		}
	}
	// ann's IDs end just below the preferred range, and bob's line is malformed.
	if got, _ := choose("a", nil, parseSubordinate(fmt.Sprintf("ann:%d:100\nbob:x:1\n", first-100))); got != first {
		t.Errorf("got %d, want %d: only the IDs below it are taken", got, first)
	}
	if _, err := choose("a", nil, []span{{first: 0, last: 1 << 32}}); !errors.Is(err, errs.Exhausted) {
		t.Errorf("got %v, want %v", err, errs.Exhausted)
	}
}

// TestRangesAreShared lets a principal take ranges for new roles until it is refused.
func TestRangesAreShared(t *testing.T) {
	defer func(n int64) { rangeLimit.Each = n }(rangeLimit.Each)
	rangeLimit.Each = 4
	table := mustOpen(t, filepath.Join(t.TempDir(), "ids"))
	table.proc = t.TempDir()
	for i := range 3 { // a high ID needs a second range
		if _, err := table.Mapping(fmt.Sprint("role", i, " greedy"), []uint32{Size}); errors.Is(err, errs.Exhausted) != (i == 2) {
			t.Errorf("role %d: %v", i, err)
		}
	}
	for _, tenant := range []string{"role0 greedy", "role0 modest"} {
		if _, err := table.First(tenant); err != nil {
			t.Errorf("%s: %v", tenant, err)
		}
	}
}
