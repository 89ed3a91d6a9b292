package faults

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/internal/sorted"
	"mezzo/test/harness/netns"
)

// kindsFile has each kind of volume. Its arguments are the image, and the name of the volume of the service "named".
const kindsFile = `name: kinds
x-holder: &holder
  image: %q
  command: [sh, -c, "touch /data/rows; exec sleep 5151515"]
  stop_signal: SIGKILL
  restart: always
  environment: {HOLDER: "{{.Service.Name}}.{{.Task.Slot}}"}
  deploy: &deploy {update_config: {monitor: 100ms}}
services:
  named: {<<: *holder, volumes: ["%s:/data"]}
  each: {<<: *holder, volumes: ["each:/data"], deploy: {<<: *deploy, replicas: 2}}
  anonymous: {<<: *holder, volumes: [/data]}
  directory: {<<: *holder, volumes: ["./seed:/data"]}
  machine: {<<: *holder, volumes: ["machine:/data"], deploy: {<<: *deploy, mode: global}}
  imported: {<<: *holder, volumes: ["imported:/data"]}
  left: {<<: *holder, volumes: ["shared:/data"]}
  right: {<<: *holder, volumes: ["shared:/data"]}
volumes:
  %[2]s: {x-mezzo: {snapshots: 24h}}
  each: {name: "kinds_each-{{.Task.Slot}}"}
  machine: {name: "kinds_machine-{{.Task.Slot}}"}
  imported: {external: true}
  shared: {}
`

const (
	kindsTeam    = "keepers"
	kindsTasks   = 11
	kindsVolumes = 11 // with "spare", which no task has
	movingHolder = "kinds_named.1"
)

// kinds is the project of kindsFile, which the older release creates.
// The test reads and writes the volumes through the mounts of the running tasks, so no check relies on mezzo's records.
type kinds struct {
	*upgrade

	moving  string            // the volume of movingHolder, as the file names it
	holders map[string]holder // what each task must have, by its variable HOLDER
	written int               // the number of the last row

	snapshots    map[string]string // the ID of the snapshot that the older release has taken of each volume
	snapshotRows map[string]string // what each holder had then
	oldCopy      string            // the name of what the older release's move has left
	oldCopyRows  string

	persistent *task // has created a persistent volume
}

// holder is a task, and the volume that it has at /data.
type holder struct {
	host             *netns.Host
	pid, inode, rows string
}

// startKinds lets the older release create the volumes, with rows, an old copy and snapshots.
func startKinds(u *upgrade) *kinds {
	k := &kinds{upgrade: u, moving: "kinds_named", snapshots: map[string]string{}, snapshotRows: map[string]string{}}
	u.Mezzo("team", "add", kindsTeam)
	seed := filepath.Dir(u.Write("kinds/seed/rows", "seed\n"))
	k.run(*older, "volumes", "import", u.Agents[0].Name, "imported", seed)
	k.run(*older, "volumes", "import", u.Agents[1].Name, "spare", seed)
	k.run(*older, "up", "-f", k.file())
	k.holders = k.look()
	k.addRows()
	k.persistent = k.runPersistent("stat -c %i data/proof >data/inode", true)
	k.findsData(*older, "the old release") // the end of its task shows that the anonymous volume has data

	k.oldCopyRows = k.holders[movingHolder].rows
	k.move(*older, netns.Without(u.Agents[1:], k.holders[movingHolder].host)[0])
	var all map[string]views.Volume
	u.Until("the old copy is listed", func() bool {
		all = k.volumes(*older)
		return len(all) == 0 || len(all[k.moving].OldCopies) > 0
	})
	if len(all) != kindsVolumes {
		u.t.Fatalf("want %d volumes, got %v", kindsVolumes, sorted.Keys(all))
	}
	k.oldCopy = all[k.moving].OldCopies[0].Name
	for _, name := range sorted.Keys(all) {
		k.retry(*older, "volumes", "snapshot", name, "--team="+kindsTeam)
		k.snapshots[name] = k.snapshotsOf(*older, name)[0].ID
	}
	for _, name := range sorted.Keys(all) { // The upgrade must respect that, or goBack would get default snapshots.
		if name != k.moving {
			k.retry(*older, "volumes", "protect", "--off", name, "--team="+kindsTeam)
		}
	}
	for name, h := range k.holders {
		k.snapshotRows[name] = h.rows
	}
	k.addRows()
	return k
}

// file writes the project's file, and returns its path.
func (k *kinds) file() string {
	return k.Write("kinds/compose.yaml", fmt.Sprintf(kindsFile, k.image, strings.TrimPrefix(k.moving, "kinds_")))
}

// run runs a command for the team, which must succeed.
func (k *kinds) run(binary string, args ...string) {
	k.t.Helper()
	k.Logf("mezzo %s", strings.Join(args, " "))
	if p := k.Client.Spawn(k.commandLine(binary, append(args, "--team="+kindsTeam))...); p.Wait() != 0 {
		k.t.Errorf("mezzo %q has failed: %s", args, p.Output())
	}
}

func (k *kinds) decode(binary string, into any, args ...string) {
	k.t.Helper()
	check(k.t, json.Unmarshal([]byte(k.retry(binary, append(args, "--team="+kindsTeam, "-o", "json")...)), into))
}

// volumes returns the team's volumes, and the copies that have none, by name.
func (k *kinds) volumes(binary string) map[string]views.Volume {
	var list struct{ Items []views.Volume }
	k.decode(binary, &list, "volumes")
	all := map[string]views.Volume{}
	for _, v := range list.Items {
		if v.Team == kindsTeam {
			all[v.Name] = v
		}
	}
	return all
}

// snapshotsOf returns the snapshots of a volume, the latest first.
func (k *kinds) snapshotsOf(binary, volume string) []services.Snapshot {
	var catalogue services.Catalogue
	k.decode(binary, &catalogue, "volumes", "snapshots", volume)
	return catalogue.Volumes[0].Snapshots
}

// look waits until each replica has one task, and returns what these have.
func (k *kinds) look() (all map[string]holder) {
	const script = `for pid in $(pgrep -f '^sleep 5151515'); do
		echo $(tr '\0' '\n' </proc/$pid/environ | sed -n s/^HOLDER=//p) $pid $(stat -c %i /proc/$pid/root/data) \
			rows:$(tr '\n' , </proc/$pid/root/data/rows)
	done`
	k.Until("each replica of kinds has one task", func() bool {
		all = map[string]holder{}
		count := 0
		for _, a := range k.Agents {
			for line := range strings.Lines(a.Sh(script)) {
				if count++; len(strings.Fields(line)) == 4 { // otherwise the process has just ended
					f := strings.Fields(line)
					all[f[0]] = holder{a, f[1], f[2], f[3]}
				}
			}
		}
		return count == kindsTasks && len(all) == kindsTasks
	})
	return all
}

// addRows lets each task write a row that no other has.
func (k *kinds) addRows() {
	for _, h := range k.holders {
		k.written++
		h.host.Sh(fmt.Sprintf("echo %d >>/proc/%s/root/data/rows", k.written, h.pid))
	}
	k.holders = k.look()
}

// expect checks what the tasks have after a step, and adds rows. change turns a holder from before the step into the expected one.
func (k *kinds) expect(after string, change func(name string, want *holder, got holder)) {
	k.t.Helper()
	got := k.look()
	for name, want := range k.holders {
		if change(name, &want, got[name]); got[name] != want {
			k.t.Errorf("after %s, %s has %v; want %v", after, name, got[name], want)
		}
	}
	k.holders = got
	k.addRows()
}

// expectSame checks that no task was replaced.
func (k *kinds) expectSame(after string) {
	k.t.Helper()
	k.expect(after, func(string, *holder, holder) {})
}

// findsData checks that an unchanged file changes nothing, and that new tasks get the very directories of their predecessors.
func (k *kinds) findsData(binary, phase string) {
	k.t.Helper()
	k.expectSame("the change to " + phase)
	k.run(binary, "restart", "kinds")
	k.expect("a restart with "+phase, func(name string, want *holder, got holder) {
		if got.pid == want.pid {
			k.t.Errorf("%s was not restarted", name)
		}
		want.pid = got.pid
	})
	k.run(binary, "up", "-f", k.file()) // without a terminal, a question is a failure
	k.expectSame("an unchanged up with " + phase)
	k.runPersistent("grep -qx "+k.persistent.id()+" data/proof && stat -c %i data/proof | cmp - data/inode", false)
}

// runPersistent runs a script with the persistent volume, which must succeed.
func (k *kinds) runPersistent(script string, create bool) *task {
	k.t.Helper()
	run := k.task(k.Agents[0], create, script+" || exit 9")
	if !create {
		run.volume = k.persistent.volume
	}
	k.aware.submit("persistent", run)
	k.Until(run.id()+" ends", run.ended)
	if !run.reached(v1.TaskState_TASK_FINISHED) {
		k.t.Fatalf("a task lacks the data of its persistent volume: %v", run)
	}
	return run
}

// move moves the volume of movingHolder, and checks that no other task notices.
func (k *kinds) move(binary string, to *netns.Host) {
	k.t.Helper()
	k.run(binary, "volumes", "move", k.moving, to.Name)
	k.expect("a move to "+to.Name, func(name string, want *holder, got holder) {
		if name == movingHolder {
			want.host, want.pid, want.inode = to, got.pid, got.inode
		}
	})
}

// awaitIDs waits until each volume has an ID of its own, and checks that its snapshots and copies are known as such. It returns the IDs.
func (k *kinds) awaitIDs() map[string]string {
	k.t.Helper()
	var all map[string]views.Volume
	k.Until("each volume has an ID", func() bool {
		all = k.volumes(k.newer)
		maps.DeleteFunc(all, func(_ string, v views.Volume) bool { return v.State == views.VolumeDeleted })
		return !slices.ContainsFunc(slices.Collect(maps.Values(all)), func(v views.Volume) bool { return v.Data.ID == "" })
	})
	ids, distinct := map[string]string{}, map[string]bool{}
	for name, v := range all {
		ids[name], distinct[v.Data.ID] = v.Data.ID, true
		isOwn := func(s services.Snapshot) bool {
			return s.ID == k.snapshots[name] && s.Data.ID == v.Data.ID && !s.Former && !s.Discarded
		}
		if list := k.snapshotsOf(k.newer, name); !slices.ContainsFunc(list, isOwn) {
			k.t.Errorf("snapshot %s does not count as one of %s with the ID %s: %+v", k.snapshots[name], name, v.Data.ID, list)
		}
		if slices.ContainsFunc(v.OldCopies, func(c views.OldCopy) bool { return c.Kind != views.CopyReplaced }) {
			k.t.Errorf("%s has a copy that no move has left: %+v", name, v.OldCopies)
		}
	}
	if len(distinct) != len(all) {
		k.t.Errorf("volumes share an ID: %v", ids)
	}
	return ids
}

// keepsIDs checks that the volumes that have stayed in place have the IDs of an earlier awaitIDs.
func (k *kinds) keepsIDs(before map[string]string) {
	k.t.Helper()
	for name, id := range k.awaitIDs() {
		if name != k.moving && id != before[name] {
			k.t.Errorf("the ID of %s was %s, and is now %s", name, before[name], id)
		}
	}
}

// undeleteSpare checks that a deletion can still be undone.
func (k *kinds) undeleteSpare() {
	k.run(k.newer, "volumes", "undelete", "spare")
	archive := filepath.Join(k.Dir, "spare.tar.gz")
	k.run(k.newer, "volumes", "export", "spare", archive)
	if got := k.Client.Sh("tar -xzOf " + archive); got != "seed\n" {
		k.t.Errorf("the volume spare has %q", got)
	}
}

// goBack restores the snapshots of the older release without naming them, and returns to the old copy of its move.
func (k *kinds) goBack() {
	for _, name := range sorted.Keys(k.snapshots) {
		if name != k.moving { // it has later snapshots
			k.run(k.newer, "volumes", "restore", name, "--replace")
		}
	}
	k.run(k.newer, "volumes", "return", k.oldCopy, "--yes")
	k.expect("the restores", func(name string, want *holder, got holder) {
		want.pid, want.inode, want.rows = got.pid, got.inode, k.snapshotRows[name]
		if name == movingHolder {
			want.host, want.rows = got.host, k.oldCopyRows
		}
	})
}

// rename gives the volume of movingHolder an alias.
func (k *kinds) rename() {
	k.moving = "kinds_renamed"
	k.run(k.newer, "up", "-f", k.file(), "--keep-data")
	k.expect("a rename", func(name string, want *holder, got holder) {
		if name == movingHolder {
			want.pid = got.pid
		}
	})
}
