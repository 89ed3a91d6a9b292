// Package machines runs shell scripts on the machines of a test, as an operator would. The tests of the package in
// test/integration/install and test/integration/server use it.
package machines

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"mezzo/test/e2e/cluster"
)

// Set is the machines of a test.
type Set struct{ *cluster.Cluster }

// patience is how long a command or a condition may take on real hardware.
const patience = 2 * time.Minute

// Try runs a shell script as root. It returns stdout followed by stderr, and the exit code.
func (s Set) Try(ctx context.Context, n *cluster.Node, script string) (string, int, error) {
	ctx, cancel := context.WithTimeout(ctx, s.ScaleTimeout(patience))
	defer cancel()
	r, err := n.Run(ctx, "sh", "-ec", script)
	return strings.TrimSpace(r.Stdout + r.Stderr), r.Code, err
}

// Output is like Try, but an exit code other than 0 is an error.
func (s Set) Output(ctx context.Context, n *cluster.Node, script string) (string, error) {
	out, code, err := s.Try(ctx, n, script)
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d", code)
	}
	if err != nil {
		return out, fmt.Errorf("%s: %s: %w\n%s", n.Name, strings.TrimSpace(script), err, out)
	}
	return out, nil
}

// Sh runs a script that must succeed, and logs and returns its output.
func (s Set) Sh(t *testing.T, n *cluster.Node, script string) string {
	t.Helper()
	out, err := s.Output(t.Context(), n, script)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s$ %s\n%s", n.Name, strings.TrimSpace(script), out)
	return out
}

// Everywhere runs a script that must succeed on all machines at the same time, and returns their outputs.
func (s Set) Everywhere(t *testing.T, script string) []string {
	t.Helper()
	outputs := make([]string, len(s.Nodes))
	var all errgroup.Group
	for i, n := range s.Nodes {
		all.Go(func() (err error) {
			outputs[i], err = s.Output(t.Context(), n, script)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
	t.Logf("all$ %s\n%s", strings.TrimSpace(script), strings.Join(outputs, "\n--\n"))
	return outputs
}

// Until calls check until it succeeds.
func (s Set) Until(t *testing.T, what string, check func() error) {
	t.Helper()
	s.UntilWithin(t, patience, what, check)
}

// UntilWithin is Until with another limit on real hardware. Attempts take CPU time from the machines, so a slow one is followed by
// a longer pause.
func (s Set) UntilWithin(t *testing.T, limit time.Duration, what string, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(s.ScaleTimeout(limit)); ; {
		began := time.Now()
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waiting until %s: %v", what, err)
		}
		took := time.Since(began)
		<-time.After(max(3*time.Second-took, min(2*took, 30*time.Second)))
	}
}

// Write creates a file on a machine.
func (s Set) Write(t *testing.T, n *cluster.Node, path, text string) {
	t.Helper()
	if err := n.WriteFile(t.Context(), path, bytes.NewBufferString(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// Reboot restarts machines at the same time, and waits until each accepts logins in its new boot. Their daemons may still be
// starting then.
func (s Set) Reboot(t *testing.T, nodes ...*cluster.Node) {
	t.Helper()
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	var boots []string
	for _, n := range nodes {
		boots = append(boots, s.Sh(t, n, bootID))
	}
	for _, n := range nodes {
		s.Sh(t, n, "systemd-run -q --on-active=2s --timer-property=AccuracySec=1s systemctl reboot")
	}
	for i, n := range nodes {
		s.Until(t, n.Name+" has rebooted", func() error {
			defer n.Close() // a connection from before the reboot would hang
			ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(5*time.Second))
			defer cancel()
			id, err := s.Output(ctx, n, bootID)
			if err == nil && id == boots[i] {
				err = fmt.Errorf("the boot ID is still %s", id)
			}
			return err
		})
	}
}

// AllowForEmulation gives the masters of emulated machines longer timeouts. They can't keep up with the default lease, and a
// killed agent needs 10 s to return.
func (s Set) AllowForEmulation(t *testing.T) {
	t.Helper()
	if s.Factor == 1 {
		return
	}
	for _, n := range s.Nodes {
		s.Write(t, n, "/etc/mezzo/master.conf.d/10-slow.conf", "log_lease=6secs\nagent_lost_timeout=60secs\n")
	}
}

// JoinLine returns the command in out that joins a machine as an agent or master.
func JoinLine(t *testing.T, out, kind string) string {
	t.Helper()
	line := regexp.MustCompile(`sudo mezzo join \S+ --token mezzo-` + kind + `-\S+`).FindString(out)
	if line == "" {
		t.Fatalf("no line that joins a machine as %s in:\n%s", kind, out)
	}
	return line
}
