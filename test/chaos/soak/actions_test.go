package soak

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

// action is something that people do to a cluster. run calls month.allow for each outage that the docs allow.
type action struct {
	name string
	run  func(*month)
	// machine is set if it takes a machine out of service. It returns that machine, or nil if any will do.
	machine   func(*round) *netns.Host
	still     bool // it starts and stops no task of a service
	powersOff bool // its machine goes off
	keepsJobs bool // it has a machine, but the tasks there keep running
}

func anyMachine(*round) *netns.Host { return nil }

var (
	nothing     = action{name: "nothing", run: func(*month) {}, still: true}
	goodRelease = action{name: "release", run: (*month).releaseWeb}
	etcdRelease = action{name: "etcd-release", run: (*month).releaseEtcd}
	scale       = action{name: "scale", run: (*month).scale}
	snapshot    = action{name: "snapshot", run: (*month).snapshot, still: true}
	spark       = action{name: "spark", run: (*month).submitSpark, still: true}

	actions = []action{
		nothing, goodRelease, etcdRelease, scale, snapshot, spark,
		{name: "bad-release", run: (*month).badRelease},
		{name: "rollback", run: (*month).rollback},
		{name: "rename", run: (*month).rename},
		{name: "restore", run: (*month).restore},
		{name: "drain", run: (*month).drain, machine: anyMachine},
		{name: "reboot", run: (*month).reboot, machine: anyMachine, powersOff: true},
		{name: "replace", run: (*month).replace, machine: func(r *round) *netns.Host { return r.db }, powersOff: true},
	}
)

// release is a state of the shop's file.
type release struct {
	number          uint64 // as `mezzo releases` lists it
	version, volume string
	https           bool // web is a public site
}

// release returns the one that should run.
func (m *month) release() release { return m.releases[len(m.releases)-1] }

func (m *month) testdata(name string) string {
	text, err := os.ReadFile("testdata/" + name)
	m.must(err)
	return string(text)
}

// upShop writes the shop's files, and returns the arguments that deploy them.
func (m *month) upShop(r release) []string {
	m.Write("shop/.env", fmt.Sprintf("VERSION=%s\nVOLUME=%s\n", r.version, r.volume))
	args := []string{"up", "-f", m.Write("shop/compose.yaml", m.testdata("shop.yaml"))}
	if r.https {
		args = append(args, "-f", m.Write("shop/https.yaml", `services: {web: {x-mezzo: {https: "`+monthHost+`:80"}}}`))
	}
	return args
}

// deploy deploys a good release.
func (m *month) deploy(r release, flags ...string) {
	m.do(m.shop, append(m.upShop(r), flags...)...)
	m.replicas = 3
	m.expectRelease(r)
}

// expectRelease records that a release runs now.
func (m *month) expectRelease(r release) {
	since := time.Now()
	m.await("the status is new", func() error {
		if len(m.users.glancesAt(web, since)) < 2 { // the first may have been asked for earlier
			return errors.New("no master answers")
		}
		return nil
	})
	r.number = 0
	if current := m.users.project("shop").Release; current != nil {
		r.number = current.Number
	}
	m.releases = append(m.releases, r)
}

func (m *month) releaseWeb() {
	r := m.release()
	r.version = fmt.Sprint("v", m.rounds)
	m.deploy(r)
}

// badReleases are changes to web with which no replica becomes ready.
var badReleases = []string{
	`command: [sh, -c, "exit 3"]`,
	`command: [no-such-server]`,
	`image: "127.0.0.1:1/web:2", x-mezzo: {update_deadline: 45s}`,
	`healthcheck: {test: "false", interval: 1s, retries: 2, start_period: 1s}`,
	`command: [/app, bad, "8000"], healthcheck: {test: "true"}`,
}

// badRelease deploys a release that must fail, cost no request, and go back by itself.
func (m *month) badRelease() {
	r, change := m.release(), badReleases[m.now.random.IntN(len(badReleases))]
	r.version = badVersion
	m.note("shop$ mezzo up, with %s", change)
	_, err := m.try(m.shop, append(m.upShop(r), "-f", m.Write("shop/bad.yaml", "services: {web: {"+change+"}}"))...)
	if err == nil {
		m.t.Fatal("`mezzo up` has reported a bad release as a success")
	}
	m.Logf("%v", err)
	if m.disturbed() {
		return // the release may not have reached the leader
	}
	m.await("the chat knows of the failed release", func() error {
		failed := m.users.project("shop").FailedRelease
		if failed == nil || !strings.Contains(m.chat.All(), fmt.Sprintf("Release %d of shop by shop has failed", failed.Number)) {
			return fmt.Errorf("no message has told of %+v", failed)
		}
		return nil
	})
}

// rollback returns to the latest good release that differs from the current one.
func (m *month) rollback() {
	now := m.release()
	for _, r := range slices.Backward(m.releases) {
		isKept := r.number > 0 && r.number+5 > now.number
		if !isKept || r.https != now.https || r.version == now.version && r.volume == now.volume {
			continue
		}
		if r.volume != now.volume {
			m.allow("", orders, queries)
		}
		m.do(m.shop, "rollback", "shop", fmt.Sprint("--release=", r.number))
		if r.volume != now.volume { // The team reverts its files too, which renames the volume back.
			m.do(m.shop, append(m.upShop(r), "--keep-data")...)
			m.replicas = 3 // `up` ends a scale, and a rollback does not
		}
		m.expectRelease(r)
		return
	}
	m.releaseWeb()
	m.rollback()
}

// rename gives the database's volume another name, which restarts the database.
func (m *month) rename() {
	r := m.release()
	r.volume = fmt.Sprint("shop_data", m.rounds)
	m.allow("", orders, queries)
	m.deploy(r, "--keep-data")
}

func (m *month) scale() {
	m.replicas = 2 + (m.replicas-1+m.now.random.IntN(3))%4 // from 2 to 5, and not the same
	m.do(m.shop, "scale", fmt.Sprint(web, "=", m.replicas))
}

// releaseEtcd deploys a new version of etcd. From the second on, a member without data joins the others.
func (m *month) releaseEtcd() {
	state := "existing"
	if m.etcdVersion == 0 {
		state = "new"
	}
	m.etcdVersion++
	m.Write("store/.env", fmt.Sprintf("VERSION=%d\nSTATE=%s\n", m.etcdVersion, state))
	m.do(m.infra, "up", "--yes", "-f", m.Write("store/compose.yaml", workloads.EtcdFile(m.t)),
		"-f", m.Write("store/soak.yaml", m.testdata("store.yaml")))
}

func (m *month) snapshot() { m.do(m.shop, "volumes", "snapshot", m.release().volume) }

// snapshots returns the catalogue of the database's volume.
func (m *month) snapshots() services.VolumeSnapshots {
	var c services.Catalogue
	m.must(json.Unmarshal([]byte(m.do(m.shop, "volumes", "snapshots", m.release().volume, "-o", "json")), &c))
	if len(c.Volumes) != 1 || c.Volumes[0].Protection.Damaged > 0 {
		m.t.Fatalf("want one volume without a damaged snapshot, got %+v", c.Volumes)
	}
	return c.Volumes[0]
}

// taken returns a span that includes the moment of a snapshot.
func taken(s services.Snapshot) span { return span{s.Time.Add(-s.Pause), s.Time.Add(s.Pause)} }

// restore takes the database back to a snapshot that somebody has asked for, even one that an earlier restore has discarded. Retention
// could delete any other kind meanwhile.
func (m *month) restore() {
	all := slices.DeleteFunc(m.snapshots().Snapshots, func(s services.Snapshot) bool { return !s.Manual || s.Unreachable })
	if len(all) == 0 {
		m.snapshot()
		m.idle(3 * time.Second) // for some orders that the restore must drop
		m.restore()
		return
	}
	s, began := all[m.now.random.IntN(len(all))], time.Now()
	m.allow("", orders, queries)
	m.do(m.shop, "volumes", "restore", m.release().volume, "--snapshot="+s.ID, "--replace")
	m.note("the database is back at %s", clock(s.Time))
	m.rewinds = append(m.rewinds, rewind{span{began, time.Now()}, taken(s)})
}

// drain empties a machine, and takes it back. The database moves, and the member of etcd waits.
func (m *month) drain() {
	h := m.now.machine
	if h == m.now.db {
		m.allow("", orders, queries)
	}
	m.do(m.admin, "drain", h.Name, "--yes", "--job-deadline=10s")
	m.do(m.admin, "agents", "reactivate", h.Name)
}

func (m *month) reboot() {
	h := m.now.machine
	m.allow(h.Name, allUsers...)
	if h == m.now.db {
		m.allow("", orders, queries)
	}
	m.note("%s reboots", h)
	m.idle(2 * time.Second) // lets an early fault begin
	h.ShutDown()
	m.idle(time.Duration(5+m.now.random.IntN(20)) * time.Second)
	h.PowerOn()
}

// upgradeOf returns the action that restarts the master and the agent of a machine with another program, as a package does.
func upgradeOf(h *netns.Host, binary string) action {
	run := func(m *month) {
		h.Binary = binary
		for _, restart := range []struct {
			old   *netns.Process
			start func(...string)
		}{{h.Master, h.StartMaster}, {h.Daemon, h.Start}} {
			restart.old.Signal(syscall.SIGTERM)
			restart.old.Wait()
			restart.start()
		}
	}
	machine := func(*round) *netns.Host { return h }
	return action{name: "upgrade " + h.Name, run: run, machine: machine, still: true, keepsJobs: true}
}

// replace loses the database's machine for good. The operator recovers the database and adds a new machine, and the owners of etcd
// replace their member. The faults of the round begin with the recovery.
func (m *month) replace() {
	lost, slot := m.now.machine, 1
	m.now.clock = time.Time{}
	for m.hostOf(etcd, slot) != lost {
		slot++
	}
	var protection services.Protection
	m.insist("the database is protected", func() error {
		protection = m.snapshots().Protection
		if protection.State != services.Protected {
			return fmt.Errorf("it is %s: %s", protection.State, protection.Message)
		}
		return nil
	})

	m.allow("", allUsers...)
	m.note("%s is lost for good", lost)
	off := time.Now()
	lost.PowerOff()
	m.await("the other machines make up for "+lost.Name, func() error { return m.servedWithout(lost, off, true) })
	m.now.clock = time.Now()
	m.recoverDatabase(lost, *protection.Last)
	m.do(m.admin, "agents", "rm", lost.Name, "--yes", "--lose-snapshots", "--lose-results")

	m.replaceMember(slot)
	fresh := m.Replace(lost, fmt.Sprint("h", m.rounds), diskMiB)
	m.note("%s takes the place of %s", fresh, lost)
	m.users.use(m.Agents)
	m.internet.pointTo(m.Agents)
}

// recoverDatabase runs `mezzo recover`, and tells the judges which snapshot its plan has named.
func (m *month) recoverDatabase(lost *netns.Host, promised services.Snapshot) {
	known, began := m.snapshots().Snapshots, time.Now()
	m.note("admin$ mezzo recover %s", lost)
	var plans string
	m.insist("the database is recovered", func() error {
		p := m.admin.SpawnMezzo("recover", lost.Name, "--team=shop", "--yes")
		err := m.finish("`mezzo recover`", p)
		plans += p.Output()
		if err != nil && m.users.service(db).State == healthy {
			return nil // an earlier attempt has gone on without its command
		}
		return err
	})
	m.Logf("%s", plans)
	named := regexp.MustCompile(`snapshot ([0-9a-f]{6,})`).FindAllStringSubmatch(plans, -1)
	i := slices.IndexFunc(known, func(s services.Snapshot) bool {
		return len(named) > 0 && strings.HasPrefix(s.ID, named[len(named)-1][1])
	})
	if i < 0 {
		m.t.Fatalf("the plan names none of the snapshots %+v", known)
	}
	r := rewind{span{began, time.Now()}, taken(known[i])}
	m.must(judgeRecovery(r, taken(promised), m.rewinds))
	m.note("the database is back at %s", clock(known[i].Time))
	m.rewinds = append(m.rewinds, r)
}

// replaceMember lets a lost member of etcd start empty, as docs/guides/replicas.md says. The script can be repeated.
func (m *month) replaceMember(slot int) {
	script := fmt.Sprintf(`set -o pipefail; export ETCDCTL_COMMAND_TIMEOUT=30s
old=$(etcdctl member list | awk -F, '/store-etcd-%d:2380/ {print $1}')
test -z "$old" || etcdctl member remove $old
etcdctl member add etcd-%[1]d --peer-urls=http://store-etcd-%[1]d:2380`, slot)
	m.do(m.infra, "exec", fmt.Sprint(etcd, ".", slot%3+1), "--", "sh", "-ec", script)
	m.do(m.infra, "volumes", "rm", fmt.Sprint("store_data-", slot), "--force")
}

// sql runs a statement through the first machine's port.
func (m *month) sql(statement string) ([]string, error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), requestPatience)
	defer cancel()
	return workloads.SQL(ctx, m.Agents[0].IP, password, statement)
}

// audit reads all rows and keys, and compares them with the writes that were acknowledged.
func (m *month) audit() {
	compare := func(u user, rewinds []rewind, read func() ([]string, error)) {
		m.insist(fmt.Sprintf("each %s is read", u), func() error {
			began := time.Now()
			found, err := read()
			if err == nil {
				at := span{began, time.Now()}
				m.must(judgeWrites(m.users.seen(), u, rewinds, at, found))
			}
			return err
		})
	}
	compare(orders, m.rewinds, func() ([]string, error) {
		rows, err := m.sql("select id from orders")
		if err != nil && strings.Contains(err.Error(), "does not exist") {
			m.t.Fatalf("the database is empty: %v", err)
		}
		return rows, err
	})
	compare(keys, nil, func() ([]string, error) {
		ctx, cancel := context.WithTimeout(m.t.Context(), requestPatience)
		defer cancel()
		return workloads.Keys(ctx, m.Agents[0].IP)
	})
}
