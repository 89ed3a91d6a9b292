package containerizer_test

import (
	"strings"
	"testing"
)

// TestTerminalsOfOneContainer checks that a container can't take the machine's terminals, of which there are 4096 by default.
func TestTerminalsOfOneContainer(t *testing.T) {
	b := newTestbed(t)
	_, out, _ := b.run(t, b.spec(t, `for i in $(seq 100 400); do (: <>/dev/ptmx) || break; eval "exec $i<>/dev/ptmx"; done
		ls /dev/pts | grep -c '[0-9]'`))
	if strings.TrimSpace(out) != "256" {
		t.Errorf("the container got %q terminals, want 256", out)
	}
}
