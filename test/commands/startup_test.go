package commands

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"testing"

	"mezzo/test/native"
)

// TestStartupIsCheap limits what a package allocates before main runs. Every command pays for that, and
// so do the logger of each container and each step of a fetch. The largest package needs about 0.4 MB.
func TestStartupIsCheap(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), native.Binary(t), "version")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	out, err := cmd.CombinedOutput()
	inits := regexp.MustCompile(`(?m)^init (\S+) .* (\d+) bytes`).FindAllStringSubmatch(string(out), -1)
	if err != nil || len(inits) == 0 {
		t.Fatalf("got no trace: %v\n%s", err, out)
	}
	for _, m := range inits {
		if n, _ := strconv.Atoi(m[2]); n > 1<<20 {
			t.Errorf("package %s allocates %d bytes at every start; use sync.OnceValue", m[1], n)
		}
	}
}
