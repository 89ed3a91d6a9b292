package server

import (
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/images/imagetest"
	"mezzo/test/e2e/cluster"
	"mezzo/test/e2e/machines"
)

var debFlag = flag.String("deb", "", "the package to install; without it, no test runs")

func TestMain(m *testing.M) {
	flag.Parse()
	if *debFlag == "" {
		fmt.Println("these tests need VMs and a long time; `make server-test` runs them")
		return
	}
	m.Run()
}

// The machines have these files.
const (
	debFile     = "/root/mezzo.deb"
	busyboxFile = "/srv/busybox.tar"
	// busybox is an image for tasks.
	busybox = "file://" + busyboxFile
)

// site is the machines. Each runs a master and an agent, at its private address.
type site struct {
	machines.Set
	n1 *cluster.Node // the first machine
}

// isSetUp is set once this run has installed the package and formed the cluster.
var isSetUp bool

// setUp returns the machines, once all their agents are active. If the test fails, it logs their journals.
func setUp(t *testing.T) *site {
	t.Helper()
	c := cluster.Require(t)
	if c.PublicHost == "" {
		t.Fatal("the machines are not servers; `make server-test` starts some")
	}
	s := &site{Set: machines.Set{Cluster: c}, n1: c.Nodes[0]}
	t.Cleanup(func() {
		if t.Failed() {
			s.logJournals(t)
		}
	})
	if !isSetUp {
		s.install(t)
		s.form(t)
		isSetUp = true
	}
	s.awaitAgents(t)
	return s
}

// install installs the package on the machines that don't have exactly this one. That restarts the daemons, as any upgrade does.
func (s *site) install(t *testing.T) {
	t.Helper()
	deb, err := os.ReadFile(*debFlag)
	if err != nil {
		t.Fatal(err)
	}
	image := filepath.Join(t.TempDir(), "busybox.tar")
	if err := imagetest.WriteBusybox(image, imagetest.Options{}); err != nil {
		t.Fatal(err)
	}
	s.Everywhere(t, fmt.Sprintf(`test -e %[1]s || curl -fsS -o %[1]s %[2]s
		if [ "$(cat %[3]s.sum 2>&1)" = %[5]x ] && [ -e /usr/bin/mezzo ] && ! dpkg --verify mezzo | grep -q /usr/bin/mezzo; then exit; fi
		curl -fsS -o %[3]s %[4]s
		dpkg -i %[3]s
		echo %[5]x >%[3]s.sum`, busyboxFile, s.serve(t, image), debFile, s.serve(t, *debFlag), sha256.Sum256(deb)))
}

// serve returns a URL from which the machines can download a file until the test ends. An emulated CPU needs much longer for SSH.
func (s *site) serve(t *testing.T, file string) string {
	t.Helper()
	l, err := s.Listen(t.Context(), "tcp", net.JoinHostPort(s.Host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, file) }),
		ReadHeaderTimeout: time.Minute,
	}
	go func() { _ = server.Serve(l) }() // it ends with Close
	t.Cleanup(func() { server.Close() })
	return "http://" + l.Addr().String()
}

// form runs `mezzo init` on the first machine, and joins the others as masters. It leaves machines alone whose agent is enabled.
func (s *site) form(t *testing.T) {
	t.Helper()
	const unlessSetUp = "systemctl -q is-enabled mezzo-agent || "
	s.AllowForEmulation(t)
	s.Sh(t, s.n1, unlessSetUp+"mezzo init --address "+s.n1.Address)
	if len(s.Nodes) == 1 {
		return
	}
	join := strings.TrimPrefix(machines.JoinLine(t, s.Sh(t, s.n1, "mezzo token master"), "master"), "sudo ")
	for _, n := range s.Nodes[1:] {
		s.Sh(t, n, unlessSetUp+join)
	}
}

// awaitAgents waits until the agents of all machines are active.
func (s *site) awaitAgents(t *testing.T) {
	t.Helper()
	s.Until(t, "all agents are active", func() error {
		out, err := s.Output(t.Context(), s.n1, "mezzo agents")
		if err == nil && strings.Count(out, " ACTIVE") != len(s.Nodes) {
			err = fmt.Errorf("mezzo agents printed:\n%s", out)
		}
		return err
	})
}

// await waits until a script succeeds, and returns its output.
func (s *site) await(t *testing.T, n *cluster.Node, script string) (out string) {
	t.Helper()
	s.Until(t, "a script succeeds", func() (err error) {
		out, err = s.Output(t.Context(), n, script)
		return err
	})
	return out
}

// undo runs a script when the test ends.
func (s *site) undo(t *testing.T, n *cluster.Node, script string) {
	t.Cleanup(func() {
		if _, err := s.Output(context.Background(), n, script); err != nil {
			t.Error(err)
		}
	})
}

// up runs a Compose file as a project until the test ends. Then it deletes the project with its volumes.
func (s *site) up(t *testing.T, project, compose string) {
	t.Helper()
	file := "/root/" + project + "/compose.yaml"
	s.Write(t, s.n1, file, "name: "+project+"\n"+compose)
	s.undo(t, s.n1, "mezzo down --volumes --purge --yes -f "+file)
	s.Sh(t, s.n1, "mezzo up -d -f "+file)
}

func (s *site) logJournals(t *testing.T) {
	for _, n := range s.Nodes {
		out, _, err := s.Try(context.Background(), n, "for u in master agent; do journalctl -q -n 15 -o cat -u mezzo-$u; done")
		t.Logf("journal of %s (error: %v):\n%s", n.Name, err, out)
	}
}

// TestSetUp only installs the package and forms the cluster. With KEEP=1, that prepares machines for work by hand.
func TestSetUp(t *testing.T) { setUp(t) }
