package proxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/internal/atomicfile"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
	"mezzo/internal/tenantfs"
	"mezzo/network/proxy/trust"
)

// The files in Config.Dir, besides the control sockets. Only root can read them.
const (
	tableFile  = "table.json" // the ingress.Table, with the keys of all sites
	holderFile = "holder"     // who had the ports last: heldByProxy or heldByOther; missing until the first attempt to open them
)

const heldByProxy, heldByOther = "proxy", "other"

const (
	// syncTimeout bounds the wait for a process. The master does not wait longer for an agent's acknowledgement either.
	syncTimeout = 3 * time.Second
	// drainingTimeout bounds the wait for a process that is being replaced. It is shorter, so that Sync still sees the round end.
	drainingTimeout = liveness.Suspect
	// periodsFree is how long the ports must stay free after another program had them, because that program may be restarting.
	periodsFree = 3
	// bootPatience is how long after a boot that program may take to start.
	bootPatience = 3 * time.Minute
	// periodsSilent is how long a process may take to answer before it is replaced.
	periodsSilent = 4
)

// Config has the settings and dependencies of a Keeper.
type Config struct {
	Dir     string        // for the keeper's files; it exists only while there are sites
	Period  time.Duration // the time between two checks of the process
	Log     *slog.Logger
	Trusted trust.List // the proxies in front of this one
	// Network returns the current state of the cluster network. The routes of the previous call stay in use until the next call.
	Network func() Network
	// Problem gets the reason why the proxy does not serve, or why the table is not on the disk, or nil, after each check.
	Problem func(error)
}

// Network is what the proxy needs to know of the agent's cluster network.
type Network struct {
	// Unready says why the network can't carry the proxy's requests. Rival is then unknown, so no port is opened.
	Unready error
	Routes  map[string]Route // by host name; nil leaves a running proxy's routes unchanged
	// Peers has port 80 of up to MaxPeers other agents, whose proxies this one consults while its agent is down.
	Peers []netip.AddrPort
	// Rival names a service or task that publishes one of Ports on this agent, even if the agent has not bound that port yet.
	Rival string
}

// Keeper is the agent's side of the proxy. Its methods are safe for concurrent use.
type Keeper struct {
	cfg      Config                        // never changes
	wake     chan struct{}                 // has a value if Run must begin a round
	logCalls chan logCall                  // Run receives from it between rounds
	holds    atomic.Bool                   // see HoldsPorts
	table    atomic.Pointer[ingress.Table] // the latest; never nil
	unsaved  atomic.Pointer[failedWrite]   // nil while tableFile matches table
	metrics  atomic.Pointer[measured]      // from the latest answer of the current process; nil without sites
	storing  sync.Mutex                    // orders the changes of table and of the files

	mu     sync.Mutex     // guards the next two
	report ingress.Report // the result of the last round
	next   chan struct{}  // is closed at the end of the next round that begins

	// Only Run uses the rest.
	children  []*child   // at most one is current
	listeners *listeners // nil while the proxy does not have the ports
	holder    string     // the content of holderFile
	freeSince time.Time  // since when the ports have been free; zero unless holder is heldByOther
	lastStart time.Time  // of a process
}

// failedWrite describes the last attempt to write tableFile.
type failedWrite struct {
	at  time.Time
	err error // for operators
}

// NewKeeper reads the stored table. It changes nothing on the machine.
func NewKeeper(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, wake: make(chan struct{}, 1), logCalls: make(chan logCall), next: make(chan struct{})}
	k.cfg.Trusted = append(trust.List{}, cfg.Trusted...) // in JSON, a nil list would leave the previous agent's in force
	stored := &ingress.Table{}
	if data, err := os.ReadFile(k.path(tableFile)); !errors.Is(err, fs.ErrNotExist) && json.Unmarshal(data, stored) != nil {
		cfg.Log.Warn("can't read the stored table of sites; waiting for the leader's", "file", k.path(tableFile))
		stored = &ingress.Table{}
	}
	k.table.Store(stored)
	holder, _ := os.ReadFile(k.path(holderFile)) // it may be missing
	k.holder = string(holder)
	k.holds.Store(k.holder == heldByProxy && k.HasSites())
	return k
}

func (k *Keeper) path(name string) string { return filepath.Join(k.cfg.Dir, name) }

// HasSites reports whether the proxy should run.
func (k *Keeper) HasSites() bool { return len(k.table.Load().Sites) > 0 }

// HoldsPorts reports whether the proxy has Ports, or had them before a reboot and is about to open them again.
func (k *Keeper) HoldsPorts() bool { return k.holds.Load() }

// Store replaces the table, which the caller must not change afterwards. The next round applies it, even if the disk is full: the
// keeper then reports a problem, and repeats the write. That loses nothing, because the leader keeps checking the agent's version
// while there are sites. The leader stops after a table without sites, so Store accepts that only once the file is gone.
//
// Errors: errs.Invalid; those of removing the file.
func (k *Keeper) Store(t *ingress.Table) error {
	if err := check(t); err != nil {
		return err
	}
	k.storing.Lock()
	defer k.storing.Unlock()
	if len(t.Sites) > 0 {
		k.save(t)
	} else if k.HasSites() {
		if err := atomicfile.Remove(k.path(tableFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the table of sites: %w", err)
		}
		k.unsaved.Store(nil)
	}
	k.table.Store(t)
	return nil
}

// save writes a table with sites, and notes the result in k.unsaved. The caller holds k.storing.
func (k *Keeper) save(t *ingress.Table) {
	data, _ := json.Marshal(t) // it has only strings
	err := cmp.Or(os.MkdirAll(k.cfg.Dir, 0o700), atomicfile.Write(k.path(tableFile), data, 0o600))
	if err == nil {
		k.unsaved.Store(nil)
		return
	}
	if cause, ok := errors.AsType[unix.Errno](err); ok { // without the random name of the temporary file, so the problem stays the same
		err = cause
	}
	k.unsaved.Store(&failedWrite{time.Now(), fmt.Errorf("the agent can't store the sites' certificates (%w), so after a restart it "+
		"needs the leader to serve the current ones: free some space on the disk of its work_dir, or repair that disk", err)})
}

// saveAgain repeats a failed write of the table, at most once in a period. It returns an error while the table is not on the disk.
func (k *Keeper) saveAgain() error {
	if last := k.unsaved.Load(); last != nil && time.Since(last.at) >= k.cfg.Period {
		k.storing.Lock()
		defer k.storing.Unlock()
		if k.unsaved.Load() == last { // otherwise Store has replaced the table meanwhile
			k.save(k.table.Load())
		}
	}
	if last := k.unsaved.Load(); last != nil {
		return last.err
	}
	return nil
}

// check bounds a table. Its errors never quote a key.
func check(t *ingress.Table) error {
	const maxText = 256
	if len(t.Sites) > sites.MaxPerCluster || len(t.Version) > maxText || len(t.Sites) > 0 && t.Version == "" {
		return fmt.Errorf("a table needs a short version, and has at most %d sites: %w", sites.MaxPerCluster, errs.Invalid)
	}
	if t.Thumbprint != "" && !base64URL().MatchString(t.Thumbprint) {
		return fmt.Errorf("the thumbprint is not in base64url: %w", errs.Invalid)
	}
	for i, s := range t.Sites {
		if s.Name == "" || max(len(s.Name), len(s.Principal), len(s.Service)) > maxText || len(s.Chain)+len(s.Key) > ingress.MaxChainBytes {
			return fmt.Errorf("site number %d has no name, or is too large: %w", i+1, errs.Invalid)
		}
	}
	return nil
}

// Wake makes Run begin a round soon. It does not block.
func (k *Keeper) Wake() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Sync waits until the proxy uses the current table and routes, but for at most three seconds, and returns the proxy's state.
// If that time runs out, the state is unknown, so the proxy does not count as serving.
func (k *Keeper) Sync() ingress.Report {
	k.mu.Lock()
	done := k.next
	k.mu.Unlock()
	k.Wake()
	isKnown := false
	select {
	case <-done:
		isKnown = true
	case <-time.After(syncTimeout):
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	r, version := k.report, k.table.Load().Version
	r.Serving = isKnown && r.Serving && r.Version == version
	r.Version = version
	return r
}

// Run adopts the processes of the previous agent, and keeps a proxy running while there are sites. When ctx ends, the proxy runs on.
func (k *Keeper) Run(ctx context.Context) {
	k.adopt()
	defer func() {
		k.listeners.close()
		for _, c := range k.children {
			c.release()
		}
	}()
	for ctx.Err() == nil {
		k.mu.Lock()
		done := k.next
		k.next = make(chan struct{})
		k.mu.Unlock()

		report := k.round(ctx)
		k.mu.Lock()
		k.report = report
		k.mu.Unlock()
		close(done)

		var tick <-chan time.Time
		if report.Serving {
			tick = time.After(k.cfg.Period)
		} else if k.HasSites() {
			tick = time.After(k.cfg.Period / 5)
		}
		k.awaitRound(ctx, tick)
	}
}

// awaitRound answers the calls of ReadLog until the next round is due.
func (k *Keeper) awaitRound(ctx context.Context, tick <-chan time.Time) {
	for {
		select {
		case call := <-k.logCalls:
			k.answer(ctx, call)
			continue
		case <-ctx.Done():
		case <-k.wake:
		case <-tick:
		}
		return
	}
}

func (k *Keeper) adopt() {
	k.children = attachAll(k.cfg.Dir, k.Wake)
	for _, c := range k.children {
		taken := takeListeners(c)
		if taken == nil {
			continue
		}
		c.isCurrent = k.current() == nil && c.runsThisProgram()
		k.listeners.close() // they are the same sockets
		k.listeners = taken
		k.setHolder(heldByProxy)
	}
}

func (k *Keeper) current() *child {
	if i := slices.IndexFunc(k.children, func(c *child) bool { return c.isCurrent }); i >= 0 {
		return k.children[i]
	}
	return nil
}

// round brings the processes in line with the table and the network.
func (k *Keeper) round(ctx context.Context) ingress.Report {
	t := k.table.Load()
	report := ingress.Report{Version: t.Version}
	if len(t.Sites) == 0 {
		k.metrics.Store(nil)
		k.cfg.Problem(k.stop())
		k.cfg.Network() // it notices that the ports are free
		return report
	}
	for _, c := range slices.Clone(k.children) {
		if c.hasEnded() {
			k.discard(c, errors.New("its process has ended"))
		}
	}
	network := k.cfg.Network()
	var err error
	send := func(c *child, drain bool, wait time.Duration) (status, error) {
		return k.send(ctx, c, order{
			Table: t, Routes: network.Routes, Trusted: &k.cfg.Trusted, Peers: network.Peers, Period: k.cfg.Period, Drain: drain,
		}, wait)
	}
	if network.Unready == nil {
		// The kernel may have refused to copy the sockets of an earlier agent's process, which must then close them.
		if k.listeners == nil && k.current() == nil && k.mayOpenPorts(network.Rival) {
			for _, c := range slices.Clone(k.children) {
				_, _ = send(c, true /* drain */, syncTimeout) // after an error it is late, or discarded
			}
		}
		err = k.ensureProcess(ctx, network.Rival)
	}
	if c := k.current(); c != nil {
		var s status
		s, err = send(c, false, syncTimeout)
		report.Process, report.Requests, report.Evictions = s.Process, s.Requests, s.Evictions
		report.Serving = err == nil
		if err == nil {
			k.metrics.Store(&measured{t.Sites, s.Traffic, s.Evictions})
		}
	}
	for _, c := range slices.Clone(k.children) {
		if !c.isCurrent { // it keeps accepting visitors until its successor does
			_, _ = send(c, report.Serving, drainingTimeout) // after an error it is late, or discarded
		}
	}
	if ctx.Err() != nil {
		return report
	}
	if err != nil {
		err = fmt.Errorf("the HTTPS proxy does not serve the sites: %w", err)
	}
	k.cfg.Problem(cmp.Or(err, k.saveAgain()))
	if problem := cmp.Or(err, network.Unready); problem != nil {
		report.Problem = errs.Text(problem)
	}
	return report
}

// send is child.send, but discards a process that has failed, and logs the notices of one that has answered.
func (k *Keeper) send(ctx context.Context, c *child, o order, wait time.Duration) (status, error) {
	s, err := c.send(ctx, o, wait, periodsSilent*k.cfg.Period)
	if err != nil && !errors.Is(err, errLate) && ctx.Err() == nil {
		k.discard(c, err)
		k.Wake()
	}
	for _, n := range s.Notices {
		k.cfg.Log.Warn("the HTTPS proxy has closed connections", "count", n.Count, "why", n.Why, "site", n.Site, "client", n.Client)
	}
	return s, err
}

func (k *Keeper) discard(c *child, why error) {
	if c.isCurrent {
		k.cfg.Log.Warn("the HTTPS proxy has failed; starting it again", "pid", c.pid, "err", why, "stack_traces", k.path(crashFile))
	}
	c.kill()
	k.children = slices.DeleteFunc(k.children, func(other *child) bool { return other == c })
}

// ensureProcess opens the ports and starts a process, unless there is a current one.
func (k *Keeper) ensureProcess(ctx context.Context, rival string) error {
	if k.current() != nil {
		return nil
	}
	if k.listeners == nil {
		if err := k.openPorts(rival); err != nil {
			return err
		}
	}
	if err := pause.For(ctx, time.Until(k.lastStart.Add(k.cfg.Period/5))); err != nil { // the process may crash again and again
		return err
	}
	k.lastStart = time.Now()
	c, err := start(ctx, k.cfg.Log, k.cfg.Dir, k.listeners, k.Wake)
	if err != nil {
		return fmt.Errorf("the agent keeps trying to start it: %w", err)
	}
	k.cfg.Log.Info("the HTTPS proxy has started", "pid", c.pid, "draining", len(k.children))
	k.children = append(k.children, c)
	k.Wake() // the network must learn that the proxy has the ports
	return nil
}

// openPorts sets k.listeners, unless that would take the ports from somebody else.
func (k *Keeper) openPorts(rival string) error {
	var l *listeners
	var err error
	if !k.mayOpenPorts(rival) {
		err = fmt.Errorf("%s publishes port 80 or 443 on this machine: remove that port, %s", rival, conflictFix)
	} else {
		l, err = bindPorts()
	}
	if err == nil && k.holder == heldByOther && !k.staysFree() {
		l.close()
		return errors.New("another program had port 80 or 443, and may be restarting; the proxy starts automatically if the ports stay free")
	}
	k.freeSince = time.Time{}
	if err == nil {
		err = l.listen()
	}
	if err != nil {
		l.close()
		k.setHolder(heldByOther)
		return err
	}
	k.listeners = l
	k.setHolder(heldByProxy)
	return nil
}

func (k *Keeper) mayOpenPorts(rival string) bool { return rival == "" || k.HoldsPorts() }

// staysFree notes that the ports are free now, and reports whether they have been for long enough.
func (k *Keeper) staysFree() bool {
	if k.freeSince.IsZero() {
		k.freeSince = time.Now()
	}
	var uptime unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime) // it can't fail
	return time.Since(k.freeSince) >= periodsFree*k.cfg.Period && time.Duration(uptime.Nano()) >= bootPatience
}

func (k *Keeper) setHolder(holder string) {
	k.holds.Store(holder == heldByProxy)
	if holder == k.holder {
		return
	}
	k.holder = holder
	if err := atomicfile.Write(k.path(holderFile), []byte(holder), 0o600); err != nil {
		k.cfg.Log.Warn("can't note who has ports 80 and 443; after a reboot, whoever is first gets them", "err", err)
	}
}

// stop ends all processes, frees the ports, and removes the files.
func (k *Keeper) stop() error {
	for _, c := range k.children {
		c.kill()
	}
	k.listeners.close()
	k.children, k.listeners = nil, nil
	k.holder = ""
	k.holds.Store(false)
	k.storing.Lock()
	defer k.storing.Unlock()
	if k.HasSites() { // a new table has arrived meanwhile
		return nil
	}
	return tenantfs.RemoveAll(k.cfg.Dir)
}

// Remove ends the proxy whose Keeper had the directory dir, and deletes the keys. No Keeper may be running on dir.
func Remove(dir string) (existed bool, err error) {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	for _, c := range attachAll(dir, func() {}) {
		c.kill()
	}
	return true, tenantfs.RemoveAll(dir)
}
