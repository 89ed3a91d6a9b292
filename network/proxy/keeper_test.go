package proxy

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/internal/testenv"
	"mezzo/network/proxy/proxytest"
)

// These tests need no root, so their keeper never gets the ports 80 and 443, and starts no process. Package network tests that.

// kept is a Keeper whose ports belong to a rival.
type kept struct {
	*rig
	*Keeper
	problem atomic.Value // the text of the last call of Config.Problem
	unready atomic.Bool  // the network is not ready
}

func newKept(t *testing.T) *kept {
	k := &kept{rig: newRig(t)}
	k.rig.routes[shop.Name] = Route{Principal: shop.Principal, Backends: []netip.AddrPort{k.backend(says("ok"))}}
	k.Keeper = NewKeeper(Config{
		Dir: filepath.Join(t.TempDir(), "proxy"), Period: time.Hour, Log: slog.New(slog.DiscardHandler),
		Problem: func(err error) { k.problem.Store(fmt.Sprint(err)) },
		Network: func() Network {
			if k.unready.Load() {
				return Network{Unready: errors.New("no network")}
			}
			return Network{Routes: k.rig.routes, Rival: "p/nginx"}
		},
	})
	return k
}

func (k *kept) wantProblem(part string) {
	k.Helper()
	if got := fmt.Sprint(k.problem.Load()); !strings.Contains(got, part) {
		k.Errorf("got the problem %q, want %q in it", got, part)
	}
}

// fake is a proxy's process that runs inside the test, on ports of the loopback device.
type fake struct {
	*process
	*child
	visitor visitor
	standIn *exec.Cmd  // gets the signals for the process
	frozen  sync.Mutex // while it is locked, the process gives no answer
	agent   net.Conn   // the process's end of the link
}

// Write lets the process answer its agent, unless it is frozen.
func (f *fake) Write(p []byte) (int, error) {
	f.frozen.Lock()
	defer f.frozen.Unlock()
	return f.agent.Write(p)
}

type link struct {
	net.Conn
	*fake
}

func (l link) Write(p []byte) (int, error) { return l.fake.Write(p) }

// addFake gives the keeper a process.
func (k *kept) addFake(isCurrent bool) *fake {
	f := &fake{process: &process{server: newServer(newBudget(1<<40, 1<<20))}, standIn: exec.Command("sleep", "600")}
	f.plain, f.secure = must(net.Listen("tcp", "127.0.0.1:0")), must(net.Listen("tcp", "127.0.0.1:0"))
	for i, l := range []net.Listener{f.plain, f.secure} {
		must(0, must(l.(*net.TCPListener).SyscallConn()).Control(func(fd uintptr) { f.sockets[i] = int(fd) }))
	}
	f.visitor = (&rig{TB: k.TB, secure: f.secure.Addr().String()}).visitor(shop, false)
	path := k.path(rand.Text() + socketSuffix)
	must(0, os.MkdirAll(k.cfg.Dir, 0o700))
	must(0, inDir(path, func(short string) (err error) {
		f.control, err = net.Listen("unix", short)
		return err
	}))
	f.control.(*net.UnixListener).SetUnlinkOnClose(false) // The short path is no longer valid.
	f.child = must(attach(path, k.Wake))
	f.agent = must(f.control.Accept())
	go f.obey(link{f.agent, f})
	must(0, f.standIn.Start())
	_ = unix.Close(f.pidfd) // It names the test's own process.
	f.pidfd, f.isCurrent = must(unix.PidfdOpen(f.standIn.Process.Pid, 0)), isCurrent
	k.children = append(k.children, f.child)
	k.Cleanup(func() {
		f.draining.Store(true)
		_ = errors.Join(f.agent.Close(), f.control.Close(), f.plain.Close(), f.secure.Close(), f.standIn.Process.Kill(), f.standIn.Wait())
	})
	return f
}

// wasKilled reports whether the process has ended, and its control socket is gone.
func (f *fake) wasKilled() bool {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, f.standIn.Process.Pid, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	return err == nil && info.Signo != 0 && !exists(f.socket)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestTableSurvivesRestart(t *testing.T) {
	k := newKept(t)
	state := func() string {
		next := NewKeeper(k.cfg)
		return fmt.Sprint(next.table.Load().Version, " ", next.HasSites(), " ", next.HoldsPorts())
	}
	table := &ingress.Table{Version: "1", Sites: []ingress.Site{shop}}
	must(0, k.Store(table))
	k.want(fmt.Sprint(must(os.Stat(k.path(tableFile))).Mode(), " ", state()), "-rw------- 1 true false")
	k.setHolder(heldByProxy)
	k.want(fmt.Sprint(k.HoldsPorts(), " ", state()), "true 1 true true")
	k.setHolder(heldByOther)
	k.want(fmt.Sprint(k.HoldsPorts(), " ", state()), "false 1 true false")

	k.setHolder(heldByProxy)
	must(0, k.Store(&ingress.Table{}))
	k.want(fmt.Sprint(k.HasSites(), " ", state()), "false  false false")
	must(0, os.WriteFile(k.path(tableFile), []byte(`{"sites": [{"name": "a"}], "version": 1}`), 0o600))
	k.want(state(), " false false")
}

// TestUnwritableTable has a directory in the place of the table's file, which fails a write as a full disk does.
func TestUnwritableTable(t *testing.T) {
	k := newKept(t)
	f := k.addFake(true)
	must(0, os.MkdirAll(k.path(tableFile+"/obstacle"), 0o700))
	must(0, k.Store(proxytest.Table(shop)))
	k.want(fmt.Sprint(k.round(t.Context()).Serving, " ", f.visitor.get("/")), "true 200 ok")
	k.wantProblem("can't store the sites' certificates (")
	if problem := fmt.Sprint(k.problem.Load()); strings.Contains(problem, k.cfg.Dir) {
		t.Errorf("the problem names a temporary file, and so changes with each attempt: %s", problem)
	}
	if err := k.Store(&ingress.Table{}); err == nil || !k.HasSites() {
		t.Error("the keeper has confirmed an empty table, although a restart would bring the sites back")
	}

	must(0, os.RemoveAll(k.path(tableFile)))
	k.round(t.Context())
	k.wantProblem("can't store") // The period is not over.
	k.cfg.Period = 0
	k.want(fmt.Sprint(k.saveAgain(), NewKeeper(k.cfg).HasSites()), "<nil> true")
	must(0, k.Store(proxytest.Table(blog))) // It would hang if saveAgain had kept the lock.
}

func TestLargestTable(t *testing.T) {
	long := strings.Repeat("a", 256)
	largest := ingress.Site{Name: long, Principal: long, Chain: "c", Key: strings.Repeat("k", ingress.MaxChainBytes-1)}
	if err := check(&ingress.Table{Version: long, Sites: slices.Repeat([]ingress.Site{largest}, sites.MaxPerCluster)}); err != nil {
		t.Error(err)
	}
	for _, table := range []*ingress.Table{{Version: long + "a"}, proxytest.Table(ingress.Site{Name: long + "a"})} {
		if err := check(table); !errors.Is(err, errs.Invalid) {
			t.Errorf("got %v", err)
		}
	}
}

// TestSync checks that a visitor's next request works once Sync has said that the proxy serves.
func TestSync(t *testing.T) {
	k := newKept(t)
	ctx, cancel := context.WithCancel(t.Context())
	ended, adopted := make(chan bool), make(chan bool)
	var f *fake
	network := k.cfg.Network
	k.cfg.Network = func() Network { // Only Run may touch the children, so its first round adds the process.
		if f == nil {
			f = k.addFake(true)
			close(adopted)
		}
		return network()
	}
	must(0, k.Store(proxytest.Table(blog)))
	go func() {
		k.Run(ctx)
		close(ended)
	}()
	<-adopted
	table := proxytest.Table(shop)
	must(0, k.Store(table))
	var report ingress.Report
	testenv.Until(t, "the proxy serves", func() bool {
		report = k.Sync()
		return report.Serving
	})
	k.want(fmt.Sprint(report.Version, report.Process, report.Problem, f.visitor.get("/")), table.Version+f.id+"200 ok")
	testenv.Until(t, "the request is counted", func() bool { return k.Sync().Requests[shop.Name][200] == 1 })

	_ = f.agent.Close()
	testenv.Until(t, "the keeper has noticed the end by itself", f.wasKilled)
	testenv.Until(t, "the report has the problem", func() bool {
		report = k.Sync()
		return strings.Contains(report.Problem, "p/nginx publishes port 80 or 443")
	})
	k.want(fmt.Sprint(report.Serving), "false")
	cancel()
	<-ended
}

// TestRoundsRepeat checks that the keeper checks its process, and tries to start one, although nothing wakes it.
func TestRoundsRepeat(t *testing.T) {
	for _, hasProcess := range []bool{false, true} {
		t.Run(fmt.Sprint(hasProcess), func(t *testing.T) {
			k := newKept(t)
			k.cfg.Period = 50 * time.Millisecond
			must(0, k.Store(proxytest.Table(shop)))
			ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
			defer cancel()
			rounds := 0
			k.cfg.Problem = func(error) {
				rounds++
				if rounds == 1 && hasProcess {
					k.addFake(true)
				} else if rounds == 4 {
					cancel()
				}
			}
			k.Run(ctx)
			k.want(fmt.Sprint(rounds), "4")
		})
	}
}

// TestUpgrade checks that the process of the previous release serves until its successor does.
func TestUpgrade(t *testing.T) {
	k := newKept(t)
	old := k.addFake(false)
	must(0, k.Store(proxytest.Table(shop)))
	k.want(fmt.Sprint(k.round(t.Context()).Serving, " ", old.visitor.get("/"), " ", old.draining.Load()), "false 200 ok false")
	k.wantProblem("p/nginx publishes port 80 or 443")
	k.want(NewKeeper(k.cfg).holder, heldByOther)

	k.unready.Store(true)
	k.want(k.round(t.Context()).Problem+", "+old.visitor.get("/"), "no network, 200 ok") // It keeps its routes.
	k.unready.Store(false)

	next := k.addFake(true)
	k.want(fmt.Sprint(k.round(t.Context()).Serving, " ", next.visitor.get("/")), "true 200 ok")
	k.wantProblem("<nil>")
	k.want(fmt.Sprint(old.draining.Load(), next.draining.Load()), "true false")
	if _, err := old.secure.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the old process still accepts visitors: %v", err)
	}

	k.setHolder(heldByProxy)
	must(0, k.Store(&ingress.Table{}))
	k.round(t.Context())
	k.want(fmt.Sprint(old.wasKilled(), next.wasKilled(), exists(k.cfg.Dir), k.HoldsPorts(), len(k.children)), "true true false false 0")
}

// TestSocketsWithheld has an earlier agent's process whose sockets the keeper could not copy. It must free the ports for a successor.
func TestSocketsWithheld(t *testing.T) {
	k := newKept(t)
	k.cfg.Network = func() Network { return Network{Routes: k.rig.routes} }
	old := k.addFake(false)
	must(0, k.Store(proxytest.Table(shop)))
	k.setHolder(heldByOther) // So the keeper does not listen on the ports of this machine.
	k.round(t.Context())
	if !old.draining.Load() {
		t.Fatal("the old process keeps the ports")
	}
	if _, err := old.secure.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the old process still accepts visitors: %v", err)
	}
}

// TestFrozenProcess checks that a process that does not answer delays only one change, and gets the later ones when it recovers.
func TestFrozenProcess(t *testing.T) {
	k := newKept(t)
	f, table := k.addFake(true), proxytest.Table(shop)
	change := func(o order, wait time.Duration) error {
		_, err := f.send(t.Context(), o, wait, time.Hour)
		return err
	}
	f.frozen.Lock()
	k.want(fmt.Sprint(change(order{Table: table}, time.Millisecond)), errLate.Error())
	k.want(fmt.Sprint(change(order{Table: table}, time.Hour)), errLate.Error())
	must(0, k.Store(table))
	k.want(fmt.Sprint(k.round(t.Context()).Serving, f.wasKilled()), "false false")
	f.frozen.Unlock()
	<-k.Keeper.wake
	k.want(fmt.Sprint(change(order{Table: table, Routes: k.rig.routes}, time.Hour), " ", f.visitor.get("/")), "<nil> 200 ok")

	applied := f.server.table.Load()
	must(0, change(order{Table: table}, time.Hour))
	if f.server.table.Load() != applied {
		t.Error("the process has got the same table again")
	}

	f.frozen.Lock()
	defer f.frozen.Unlock()
	k.cfg.Period = time.Millisecond
	k.want(fmt.Sprint(k.round(t.Context()).Serving), "false")
	k.wantProblem("has not answered for 4ms")
	k.want(fmt.Sprint(f.wasKilled(), len(k.children)), "true 0")
}

func TestRemoveDeletesKeys(t *testing.T) {
	k := newKept(t)
	k.want(fmt.Sprint(Remove(k.cfg.Dir)), "false <nil>")
	must(0, k.Store(proxytest.Table(shop)))
	dead := k.path("dead" + socketSuffix)
	must(0, os.WriteFile(dead, nil, 0o600))
	k.want(fmt.Sprint(len(attachAll(k.cfg.Dir, k.Wake)), exists(dead), exists(k.path(tableFile))), "0 false true")
	k.want(fmt.Sprint(Remove(k.cfg.Dir)), "true <nil>")
	k.want(fmt.Sprint(exists(k.cfg.Dir)), "false")
}

func TestListeners(t *testing.T) {
	l := &listeners{must(bindPort(0)), must(bindPort(0))}
	defer l.close()
	must(0, l.listen())
	for _, fd := range l {
		_ = must(net.Dial("tcp", fmt.Sprint("127.0.0.1:", portOf(fd)))).Close()
	}
	fd, err := bindPort(portOf(l[0]))
	_ = unix.Close(fd)
	if text := portError(80, err).Error(); !strings.HasPrefix(text, "another program on this machine uses port 80") {
		t.Errorf("got %q for a port in use", text)
	}
	if text := portError(80, unix.EACCES).Error(); text != "open port 80: permission denied" {
		t.Errorf("got %q", text)
	}
}

// TestLateAnswerKeepsNotices has a process report its evictions after the agent has stopped waiting, as an overloaded one does.
func TestLateAnswerKeepsNotices(t *testing.T) {
	link, other := net.Pipe()
	_ = other.Close()
	woken := make(chan struct{})
	c := &child{link: link, answers: make(chan []byte, 2), wake: func() { close(woken) }}
	o := order{Table: proxytest.Table(shop)}
	if _, err := c.send(t.Context(), o, 0, testenv.Timeout); !errors.Is(err, errLate) {
		t.Fatal(err)
	}
	c.answers <- must(json.Marshal(status{Notices: []notice{{Why: "evicted", Count: 3}}}))
	<-woken
	c.answers <- []byte("{}")
	if s, err := c.send(t.Context(), o, testenv.Timeout, testenv.Timeout); err != nil || len(s.Notices) != 1 {
		t.Errorf("the next status has the notices %+v: %v", s.Notices, err)
	}
}
