package commands

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"mezzo/test/harness/native"
)

// TestStartupIsCheap limits what a package allocates before main runs. Every command pays for that, and
// so does each step of a fetch. The largest package needs about 0.4 MB.
func TestStartupIsCheap(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), native.Binary(t), "version")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1,gctrace=1", "GOGC=")
	out, err := cmd.CombinedOutput()
	inits := regexp.MustCompile(`(?m)^init (\S+) .* (\d+) bytes`).FindAllStringSubmatch(string(out), -1)
	if err != nil || len(inits) == 0 {
		t.Fatalf("got no trace: %v\n%s", err, out)
	}
	if gc := regexp.MustCompile(`gc \d+ @.*`).Find(out); gc != nil {
		t.Errorf("the command has collected garbage, which package startheap should prevent: %s", gc)
	}
	// containerd runs the bootstrap twice for each container. It and a logger must take over before protobuf and gRPC are initialized.
	early := map[string]bool{"mezzo/containerizer/logger": true, "mezzo/containerizer/shim/bootstrap": true}
	for _, m := range inits {
		if delete(early, m[1]); len(early) > 0 && m[2] != "0" && strings.HasPrefix(m[1], "google.golang.org/") {
			t.Fatalf("%s is initialized before %v, which must import less", m[1], early)
		}
		limit := 1 << 20
		if strings.HasPrefix(m[1], "mezzo/") {
			limit = 256 << 10
		}
		if n, _ := strconv.Atoi(m[2]); n > limit {
			t.Errorf("package %s allocates %d bytes at every start; use package api/lazy", m[1], n)
		}
	}
}

// TestStartupAllocations limits the allocations of all packages before main runs. The libraries made 13,900 when the limits
// were set, and mezzo's own packages 2,800; docs/design/machines.md#the-start-of-a-command says why the libraries' share stays.
func TestStartupAllocations(t *testing.T) {
	const maxOwn, maxLibraries = 3500, 15500
	cmd := exec.CommandContext(t.Context(), native.Binary(t), "version")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	own, libraries := 0, 0
	for _, m := range regexp.MustCompile(`(?m)^init (\S+) .* (\d+) allocs`).FindAllStringSubmatch(string(out), -1) {
		if n, _ := strconv.Atoi(m[2]); strings.HasPrefix(m[1], "mezzo/") {
			own += n
		} else {
			libraries += n
		}
	}
	if err != nil || own == 0 {
		t.Fatalf("got no trace: %v\n%s", err, out)
	}
	const advice = "`GODEBUG=inittrace=1 mezzo version` shows each package"
	if own > maxOwn {
		t.Errorf("mezzo's packages make %d allocations at every start, want at most %d; use package api/lazy; %s", own, maxOwn, advice)
	}
	if libraries > maxLibraries {
		t.Errorf("the libraries make %d allocations at every start, want at most %d; %s", libraries, maxLibraries, advice)
	}
}
