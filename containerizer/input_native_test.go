package containerizer_test

import (
	"io"
	"strings"
	"testing"

	"mezzo/containerizer"
	"mezzo/internal/testenv"
)

// TestInterruptedInputOfOtherUser ends an exec whose command has switched its user, as su and sudo do. The reader must die without
// seeing an end of its input.
func TestInterruptedInputOfOtherUser(t *testing.T) {
	b := newTestbed(t)
	for _, row := range []struct {
		name, first, from, to string
	}{
		{"su", "", "0", "app"},
		{"sudo", "", "app", "root"},
		{"sudo in a container of that user", "1000", "", "root"},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := b.spec(t, "sleep 1000")
			s.Tenant, s.Privileged, s.User = "", true, row.first
			b.launchUntilCleanup(t, s)
			asRoot := func(script string) string {
				x := shellExec(script)
				x.User = "0"
				return b.exec(t, s, x)
			}
			if out := asRoot(`printf 'root::0:0::/:/bin/sh\napp::1000:1000::/:/bin/sh\n' >/etc/passwd
				mkdir -m 777 /out; cp /bin/busybox /out/su; chmod 4755 /out/su`); out != "" {
				t.Fatal(out)
			}
			rest, more := io.Pipe()
			defer more.Close()
			var out testenv.Output
			spec := shellExec(`cat | /out/su ` + row.to + ` -c 'echo $$ >/out/pid; cat; touch /out/committed' 2>&1; echo failed`)
			spec.User = row.from
			x, err := b.Exec(t.Context(), s.ID, spec, containerizer.Streams{Stdin: io.MultiReader(strings.NewReader("half\n"), rest), Stdout: &out})
			if err != nil {
				t.Fatal(err)
			}
			testenv.Until(t, "the command reads", func() bool { return out.String() != "" })
			if err := x.Close(t.Context()); err != nil || out.String() != "half\n" {
				t.Fatalf("the command has printed %q; %v", out.String(), err)
			}
			if files := asRoot(`while [ -d /proc/$(cat /out/pid) ]; do sleep 0.1; done; ls /out`); files != "pid\nsu\n" {
				t.Errorf("the command has left %q", files)
			}
			own := shellExec("grep -E 'Cap(Prm|Amb)' /proc/self/status | cut -f2 | uniq")
			own.User = "1000"
			if got := b.exec(t, s, own); got != "0000000000000000\n" {
				t.Errorf("an ordinary user has the capabilities %q", got)
			}
		})
	}
}
