package containerizer_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/testenv"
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

// TestContainersTakeNoKeys checks that a running container has none of the 200 kernel keys of its tenant's user.
func TestContainersTakeNoKeys(t *testing.T) {
	b := newMappedTestbed(t)
	s := b.spec(t, "awk '{print $2}' /proc/self/uid_map; exec sleep 1000")
	s.Tenant = "role keys"
	if _, err := b.Launch(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the container has printed its user", func() bool { return strings.HasSuffix(output(t, s, "stdout"), "\n") })
	users, err := os.ReadFile("/proc/key-users") // has a line for each user that owns a key
	if uid := strings.TrimSpace(output(t, s, "stdout")); err != nil || slices.Contains(strings.Fields(string(users)), uid+":") {
		t.Errorf("the user %s of the container owns keys, or %v:\n%s", uid, err, users)
	}
	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
}
