package agent

// These tests check that an agent can use the files of a newer release, unless they require an
// unknown feature. In that case it must leave all containers alone. Most tests stop an agent, edit
// its files as a newer release would, and start another agent on the same containers.
//
// newStoppedAgent (recover_test.go) leaves behind a work_dir and the containers of three tasks:
// "running", "killing", which is in its grace period, and "unacked", whose TASK_RUNNING is not
// acknowledged. Its restart method starts a new agent on that state. The names "pinned-cpus",
// "planet" and "moons" are made up, so no release knows them.

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"mezzo/agent/checkpoint"
	"mezzo/agent/core"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/features"
)

// rewrite edits the stopped agent's checkpoint. It passes all records to the callback, commits the
// changes that the callback returns, and returns the records as they were before.
func (prev *stoppedAgent) rewrite(change func(records map[string][]byte) []checkpoint.Change) map[string][]byte {
	prev.t.Helper()
	store, err := checkpoint.Open(journalPath(prev.workDir))
	if err != nil {
		prev.t.Fatal(err)
	}
	defer store.Close()
	records, problems, err := store.Load()
	if err == nil && len(problems) == 0 {
		err = store.Commit(change(records))
	}
	if err != nil || len(problems) > 0 {
		prev.t.Fatal(err, problems)
	}
	return records
}

// setFeatures stores s as the checkpoint's feature set, as if another release had written it.
func (prev *stoppedAgent) setFeatures(s *features.Set) {
	prev.t.Helper()
	b, err := proto.Marshal(s)
	if err != nil {
		prev.t.Fatal(err)
	}
	prev.rewrite(func(map[string][]byte) []checkpoint.Change { return []checkpoint.Change{{Key: featuresKey, Value: b}} })
}

// TestUpgradeOfWorkDir checks that an agent accepts the work_dirs of earlier releases, and marks them.
func TestUpgradeOfWorkDir(t *testing.T) {
	workDir := t.TempDir()
	h, err := openHome(workDir)
	if err != nil {
		t.Fatal(err)
	}
	defer h.close()
	old := `{"version":1,"agent_id":"a1","features":{"release":"mezzo 0.2.0 (v0.2.0)"}}`
	if err := os.WriteFile(h.identityPath(), []byte(old), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := CheckWorkDir(workDir); err != nil {
		t.Error(err)
	}

	previous := `{"version":1,"agent_id":"a1","features":{"release":"mezzo 0.3.0 (v0.3.0)","required":["release-0.3"]}}`
	if err := os.WriteFile(h.identityPath(), []byte(previous), 0o600); err != nil {
		t.Fatal(err)
	}
	unchanged, err := h.load()
	if err := errors.Join(err, CheckWorkDir(workDir), h.save(unchanged)); err != nil {
		t.Fatal(err)
	}
	if data, _ := os.ReadFile(h.identityPath()); !strings.Contains(string(data), `"required":["release-0.4","release-0.5"]`) {
		t.Errorf("an earlier release would accept %s", data)
	}
	if changes := newInventory("test").changes(nil); len(changes) != 1 || !strings.Contains(string(changes[0].Value), features.Release05) {
		t.Errorf("an earlier release would accept a checkpoint with %v", changes)
	}
}

// TestNewerFiles checks that an unknown required feature prevents startup without harming any
// container, even with --strict=false, whereas an unknown optional feature is accepted.
func TestNewerFiles(t *testing.T) {
	prev := newStoppedAgent(t)
	prev.setFeatures(&features.Set{Release: "mezzo 9", Required: []string{"pinned-cpus"}})
	for _, strict := range []bool{true, false} {
		_, err := newAgentOn(t, prev.master.addr, prev.containers, func(c *Config) { prev.config(c); c.Strict = strict })
		want := journalPath(prev.workDir) +
			` requires the feature "pinned-cpus" of "mezzo 9", which this release does not know: start the release that wrote it`
		if !errors.Is(err, errs.Unsupported) || !strings.Contains(err.Error(), want) {
			t.Errorf("strict %v: got  %v\nwant %s", strict, err, want)
		}
	}
	if n := prev.containers.count(); n != 3 {
		t.Errorf("%d of 3 containers are left", n)
	}

	// An agent without an identity normally discards the checkpoint, but must not discard this one.
	identity := filepath.Join(prev.workDir, "meta", "identity.json")
	if err := os.Rename(identity, identity+".away"); err != nil {
		t.Fatal(err)
	}
	if _, err := newAgentOn(t, prev.master.addr, prev.containers, prev.config); !errors.Is(err, errs.Unsupported) {
		t.Errorf("start without an identity: got %v, want errs.Unsupported", err)
	}
	if err := os.Rename(identity+".away", identity); err != nil {
		t.Fatal(err)
	}

	// The failed starts did no damage: once the feature is optional, all tasks are recovered.
	prev.setFeatures(&features.Set{Release: "mezzo 9", Optional: []string{"pinned-cpus"}})
	a, _, states := prev.restart()
	if len(states) != 3 {
		t.Errorf("unexpected tasks after the restart: %v", states)
	}
	if err := a.stop(); err != nil {
		t.Error(err)
	}
}

// TestCleanupOfNewerFiles checks the remedy that the error message recommends: --recover=cleanup
// kills the tasks and renames the checkpoint, and the next start registers a new agent.
func TestCleanupOfNewerFiles(t *testing.T) {
	prev := newStoppedAgent(t)
	prev.setFeatures(&features.Set{Release: "mezzo 9", Required: []string{"pinned-cpus"}})
	a := startAgentOn(t, prev.master.addr, prev.containers, func(c *Config) {
		prev.config(c)
		c.Recover, c.ExecutorShutdownGrace = RecoverCleanup, 10*time.Millisecond
	})
	if err := a.waitForExit(); err != nil {
		t.Error(err)
	}
	if n := prev.containers.count(); n > 0 {
		t.Errorf("%d containers are left", n)
	}
	if quarantined, err := filepath.Glob(journalPath(prev.workDir) + ".newer-*"); err != nil || len(quarantined) != 1 {
		t.Errorf("renamed checkpoints: %v, %v", quarantined, err)
	}
	m := startMaster(t)
	startAgentOn(t, m.addr, prev.containers, prev.config)
	if h := m.accept().welcome("a2"); h.GetAgent().Id != nil || len(h.GetTasks()) > 0 {
		t.Errorf("the next agent is not a new one: %v", h)
	}
}

// TestUnknownFieldsPreserved checks that unknown fields and unknown records from a newer release survive
// when this release updates the checkpoint.
func TestUnknownFieldsPreserved(t *testing.T) {
	prev := newStoppedAgent(t)
	// Append an unknown field (number 900) to the record of a task's state, and add an unknown
	// record.
	unknownField := protowire.AppendString(protowire.AppendTag(nil, 900, protowire.BytesType), "later")
	stateKey := prefixes[core.LifeRecord] + string(prev.containers.containerOf("running"))
	prev.rewrite(func(records map[string][]byte) []checkpoint.Change {
		return []checkpoint.Change{
			{Key: stateKey, Value: append(slices.Clone(records[stateKey]), unknownField...)},
			{Key: "planet/1", Value: []byte("x")},
		}
	})

	// Killing the task makes the agent rewrite its record. TASK_KILLED is left unacknowledged.
	a, s, _ := prev.restart()
	s.kill("running", time.Second)
	for s.nextUpdate().GetStatus().GetState() != v1.TaskState_TASK_KILLED {
		s.t.Log("waiting for TASK_KILLED")
	}
	if err := a.stop(); err != nil {
		t.Fatal(err)
	}

	// A rewrite without changes just reads the records.
	records := prev.rewrite(func(map[string][]byte) []checkpoint.Change { return nil })
	if !strings.HasSuffix(string(records[stateKey]), string(unknownField)) || string(records["planet/1"]) != "x" {
		t.Errorf("fields of a newer release are lost: %q, %q", records[stateKey], records["planet/1"])
	}
}

// TestNewerIdentity checks that saving the identity preserves unknown JSON members and optional
// features, and that loading it fails for an unknown required feature.
func TestNewerIdentity(t *testing.T) {
	work := t.TempDir()
	h, err := openHome(work)
	if err != nil {
		t.Fatal(err)
	}
	defer h.close()
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(h.identityPath(), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(`{"version":1,"agent_id":"a","planet":"x","features":{"release":"mezzo 9","optional":["moons"]}}`)
	if _, err := h.load(); err != nil {
		t.Fatal(err)
	}
	if err := h.save(identity{AgentID: "b"}); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(h.identityPath())
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"planet":"x"`, `"moons"`, `"agent_id":"b"`} {
		if !strings.Contains(string(b), want) {
			t.Errorf("the saved identity lacks %s: %s", want, b)
		}
	}
	write(`{"version":1,"agent_id":"a","features":{"release":"mezzo 9","required":["moons"]}}`)
	if _, err := h.load(); !errors.Is(err, errs.Unsupported) || !strings.Contains(err.Error(), `requires the feature "moons"`) {
		t.Errorf("an unknown feature that is required: %v", err)
	}
}

// TestSetIsWrittenOnce checks that commits repeat the set of features only until one of them has succeeded.
func TestSetIsWrittenOnce(t *testing.T) {
	v, records := newInventory("r"), map[string][]byte{"task/1": {1}}
	for range 2 {
		if changes := v.changes(records); len(changes) != 1 || changes[0].Key != featuresKey {
			t.Fatalf("got the changes %v, want the set", changes)
		}
	}
	v.committed()
	if changes := v.changes(records); changes != nil {
		t.Errorf("wrote %v, though nothing changed", changes)
	}
}

// TestUpdateRecordsAreRequired checks that a checkpoint requires the feature exactly while it has such records, so that an
// agent without the feature loses no update, and can start at all other times.
func TestUpdateRecordsAreRequired(t *testing.T) {
	cfg := Config{WorkDir: t.TempDir(), Strict: true}
	if err := os.Mkdir(filepath.Join(cfg.WorkDir, "meta"), 0o700); err != nil {
		t.Fatal(err)
	}
	first, second := core.Key{Kind: core.UpdateRecord, ID: "c/1"}, core.Key{Kind: core.UpdateRecord, ID: "c/2"}
	status := &v1.TaskStatus{Message: new("m")}
	for i, step := range []struct {
		found int // the records at the start
		save  core.Save
	}{
		{0, core.Save{Key: first, Record: status}}, {1, core.Save{Key: second, Record: status}},
		{2, core.Save{Key: first}}, {1, core.Save{Key: second}}, {0, core.Save{Key: second}},
	} {
		j, r, err := openJournal(cfg, "test", false /* isNew */, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		// The mark of the release is always required, so look only at the other features.
		others := slices.DeleteFunc(slices.Clone(j.inventory.startupSet.GetRequired()), func(name string) bool {
			return name == features.Release04 || name == features.Release05
		})
		refusal := (&features.Format{}).Check(&features.Set{Required: others}, "the file", "wait")
		if len(r.Updates) != step.found || (refusal != nil) != (step.found > 0) {
			t.Errorf("start %d: found %d updates, want %d; an agent without the feature gets %v", i, len(r.Updates), step.found, refusal)
		}
		j.add(step.save)
		j.commit()
		if err := errors.Join(j.failure, j.close()); err != nil {
			t.Fatal(err)
		}
	}
}
