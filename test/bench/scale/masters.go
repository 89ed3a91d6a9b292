package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"mezzo/access/authority"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/teams"
	"mezzo/client"
	"mezzo/client/mesoshttp"
	"mezzo/internal/testenv"
	"mezzo/test/bench/closed"
)

// master is a real `mezzo master` process. It keeps its address and directory when it is killed and
// restarted.
type master struct {
	bin, dir, addr string
	allAddrs       string // comma-separated addresses of all masters
	cmd            *exec.Cmd
	closed         *closed.Cluster // nil if the cluster runs without TLS and logins
}

// masters are all masters of one cluster.
type masters []*master

// newMasters chooses addresses and creates directories for n masters. Call run to start them.
func newMasters(o options, n int) (all masters, err error) {
	defer func() {
		if err != nil {
			all.stop()
		}
	}()
	var addrs []string
	for range n {
		addrs = append(addrs, testenv.FreeAddr())
	}
	for _, addr := range addrs {
		m := &master{bin: o.bin, addr: addr, allAddrs: strings.Join(addrs, ",")}
		if m.dir, err = os.MkdirTemp("", "mezzoscale"); err != nil {
			return all, err
		}
		all = append(all, m)
		// In a closed cluster, the first master creates the secrets and the others share them.
		m.closed = all[0].closed
		if o.closed && m.closed == nil {
			if m.closed, err = closed.Bootstrap(filepath.Join(m.dir, "work")); err != nil {
				return all, err
			}
		}
	}
	return all, nil
}

// run starts all masters, and returns once one leads.
func (all masters) run(ctx context.Context) (*master, error) {
	for _, m := range all {
		if err := m.start(); err != nil {
			return nil, err
		}
	}
	return all.leader(ctx)
}

func (m *master) start() error {
	_, port, err := net.SplitHostPort(m.addr)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(m.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	m.cmd = exec.Command(m.bin, "master", "--ip=127.0.0.1", "--port="+port, "--work_dir="+filepath.Join(m.dir, "work"),
		"--masters="+m.allAddrs)
	m.cmd.Args = append(m.cmd.Args, m.closed.Flags(authority.Master)...)
	m.cmd.Stdout, m.cmd.Stderr = log, log
	m.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return m.cmd.Start()
}

// client returns a new HTTP client. In a closed cluster it logs in and uses TLS, even for http://
// URLs.
func (m *master) client() *http.Client { return mesoshttp.NewHTTP(m.closed.Client()) }

// services returns a client for the services of the default team. In a closed cluster, the login joins that team first.
func (m *master) services(ctx context.Context) (*client.Services, error) {
	c := client.New(client.Config{HTTP: m.client(), Team: func() string { return teams.Default }}).At(m.addr)
	if m.closed != nil {
		join := accounts.TeamChange{Do: accounts.Join, Name: teams.Default, Members: []string{closed.Principal}}
		if err := c.Do(ctx, client.Request{Path: "/teams", JSON: join}, &accounts.Team{}); err != nil {
			return nil, fmt.Errorf("join the default team: %w", err)
		}
	}
	return c.Services(), nil
}

func (m *master) pid() int { return m.cmd.Process.Pid }

// cpuTime returns the processor time that the masters have used.
func (all masters) cpuTime() (sum time.Duration) {
	for _, m := range all {
		sum += cpuTime(m.pid())
	}
	return sum
}

func (m *master) kill() {
	_ = m.cmd.Process.Kill()
	_ = m.cmd.Wait()
}

// stop kills the masters and deletes their directories, including the logs.
func (all masters) stop() {
	for _, m := range all {
		if m.cmd != nil {
			m.kill()
		}
		_ = os.RemoveAll(m.dir)
	}
}

// elections returns the times at which a master was elected, in order. It reads them from the
// masters' logs, because this program is too busy to notice an election at once.
func (all masters) elections() (times []time.Time) {
	for _, m := range all {
		text, _ := os.ReadFile(filepath.Join(m.dir, "log")) // without a log there was no election
		for line := range strings.Lines(string(text)) {
			stamp, _, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
			if at, err := time.Parse(time.RFC3339, stamp); err == nil && strings.Contains(line, `"replica leads the log"`) {
				times = append(times, at)
			}
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times
}

// leader waits until a master leads, and returns it. Only the leader answers GET /weights with 200;
// followers redirect.
func (all masters) leader(ctx context.Context) (lead *master, err error) {
	client := all[0].client()
	client.Timeout, client.CheckRedirect = 5*time.Second, func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	defer client.CloseIdleConnections()
	err = waitFor(ctx, "a leader", time.Minute, func() bool {
		for _, m := range all {
			resp, err := client.Get("http://" + m.addr + "/weights")
			if err != nil {
				continue
			}
			_ = resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				lead = m
				return true
			}
		}
		return false
	})
	return lead, err
}
