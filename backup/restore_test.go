package backup

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/maintenance"
	api "mezzo/api/mezzo/backup"
	"mezzo/api/wire/features"
	pb "mezzo/api/wire/registry"
	"mezzo/master/registry"
	"mezzo/replog"
	"mezzo/replog/state"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var blobSum = fmt.Sprintf("%x", sha256.Sum256([]byte("blob")))

// sample returns a backup of a cluster that drains one agent, and has shut another machine down.
func sample(a *authority.Authority, key authority.SealKey) []byte {
	down := []*v1.MachineID{{Hostname: new("h2")}}
	variables := []state.Variable{state.Restore("cron/jobs", 7, []byte("nightly"))}
	for _, c := range []registry.Change{
		registry.Agent("a1", &pb.Agent{State: pb.Agent_ADMITTED, Drain: &v1.DrainInfo{}, Dossier: &pb.Dossier{}}),
		registry.Maintenance(&pb.Maintenance{Down: down, Schedule: &maintenance.Schedule{Windows: []*maintenance.Window{{MachineIds: down}}}}),
	} {
		variables = append(variables, state.Restore(c.Name, 5, c.Value))
	}
	var file bytes.Buffer
	w := api.NewWriter(&file, time.Now())
	w.AddKeys(must(a.Seal(key)), key[:])
	w.AddVariables(must(state.Encode(variables))[0])
	w.AddUpload(blobSum, 4, strings.NewReader("blob"))
	if err := w.Close(api.Manifest{Taken: time.Now(), Position: 7, Authority: string(a.Signer()), Uploads: 1}); err != nil {
		panic(err)
	}
	return file.Bytes()
}

func newTarget(t *testing.T) Target {
	dir := filepath.Join(t.TempDir(), "master")
	return Target{WorkDir: dir, Identity: dir + "/identity", Log: dir + "/log", Uploads: dir + "/uploads"}
}

// restore restores the first file, and reads the last one in the second pass.
func restore(to Target, files ...[]byte) (api.Restore, error) {
	return Restore(to, func() (io.ReadCloser, error) {
		f := files[0]
		files = files[len(files)-1:]
		return io.NopCloser(bytes.NewReader(f)), nil
	}, func(api.Manifest) error { return nil })
}

func TestRestore(t *testing.T) {
	before, key, to := must(authority.New()), must(authority.NewSealKey()), newTarget(t)
	record := must(restore(to, sample(before, key)))
	if len(record.Notes) != 2 || CheckWorkDir(to.WorkDir) != nil || string(must(os.ReadFile(to.Uploads+"/sha256/"+blobSum))) != "blob" {
		t.Errorf("got the notes %q, and %v", record.Notes, CheckWorkDir(to.WorkDir))
	}
	after, afterKey, err := must(enroll.Open(t.Context(), enroll.Config{Dir: to.Identity})).Authority()
	if err != nil || afterKey != key || after.Signer() != before.Signer() ||
		after.Token(authority.Master, tomorrow) == before.Token(authority.Master, tomorrow) {
		t.Errorf("want the same keys and a new join token: %v", err)
	}

	// The only voter leads at once, although it was started for three masters.
	log := must(replog.Open(replog.Config{Dir: to.Log, Addr: "127.0.0.1:1", Voters: 3},
		replog.Deps{Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }}))
	defer log.Close()
	s := state.Open(log, state.Config{})
	defer s.Close()
	term := must(s.Lead(t.Context(), must(log.Elect(t.Context()))))
	jobs, stored, err := term.Store(t.Context(), state.Restore("cron/jobs", 7, []byte("hourly")))
	if !stored || err != nil || jobs.Version() < positionGap {
		t.Errorf("a framework's variable must keep its version, and get one that the lost log never had: %v, %t, %v", jobs, stored, err)
	}
	got := registry.NewState()
	for _, v := range s.All(registry.Prefix) {
		if err := got.Add(registry.Change{Name: v.Name(), Value: v.Value()}); err != nil {
			t.Fatal(err)
		}
	}
	agent := got.Agents["a1"]
	if !got.Restored || agent.Drain != nil || !agent.Deactivated || agent.Dossier != nil || len(got.Maintenance.GetDown()) > 0 ||
		!Paused(s).Time().Equal(record.Restored) {
		t.Errorf("the registry could stop tasks: %+v", got)
	}
	if last := LastRestore(s); !last.Equal(record.Restored) {
		t.Errorf("the last restore: got %v, want %v", last, record.Restored)
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	a, to := must(authority.New()), newTarget(t)
	good := sample(a, must(authority.NewSealKey()))
	bad := bytes.Replace(good, []byte("nightly"), []byte("rightly"), 1)
	if _, err := restore(to, bad); !errors.Is(err, errs.Corrupt) {
		t.Errorf("a damaged backup: got %v", err)
	}
	if _, err := os.Stat(to.WorkDir); err == nil {
		t.Error("a damaged backup has created the work_dir")
	}
	if _, err := restore(to, good, bad); !errors.Is(err, errs.Corrupt) || len(must(os.ReadDir(to.WorkDir))) > 0 {
		t.Errorf("a backup that changes between the passes: got %v and %v", err, must(os.ReadDir(to.WorkDir)))
	}
	must(restore(to, good))
	key := must(os.ReadFile(to.Identity + "/node.key"))
	if _, err := restore(to, good); !errors.Is(err, errs.Exists) || !bytes.Equal(key, must(os.ReadFile(to.Identity+"/node.key"))) {
		t.Errorf("a master's work_dir: got %v", err)
	}
}

// TestReleaseOfBackup checks that no backup is refused for its age.
func TestReleaseOfBackup(t *testing.T) {
	for _, release := range []string{"mezzo 0.1.0 (v0.1.0)", "mezzo 0.3.0 (v0.3.0)"} {
		var file bytes.Buffer
		if err := api.NewWriter(&file, time.Now()).Close(api.Manifest{Taken: time.Now(), Release: release}); err != nil {
			t.Fatal(err)
		}
		if _, err := restore(newTarget(t), file.Bytes()); err != nil {
			t.Errorf("%s: %v", release, err)
		}
	}
}

// TestInterruptedRestore stops a restore between the moves of its directories.
func TestInterruptedRestore(t *testing.T) {
	file, to := sample(must(authority.New()), must(authority.NewSealKey())), newTarget(t)
	must(restore(to, file))
	err := errors.Join(os.Mkdir(filepath.Join(to.WorkDir, stagingName), 0o700), os.WriteFile(to.staged(movingName), nil, 0o600),
		os.Rename(to.Log, to.staged(to.Log)))
	if err != nil || CheckWorkDir(to.WorkDir) == nil {
		t.Fatalf("a master could start without its log: %v", err)
	}
	must(restore(to, file))
	must(replog.Verify(to.Log))
	if err := CheckWorkDir(to.WorkDir); err != nil {
		t.Error(err)
	}
}

// TestRestoreFollowsNoLink plants a symlink in the work_dir. A restore must not delete the files that it points to.
func TestRestoreFollowsNoLink(t *testing.T) {
	to, outside := newTarget(t), t.TempDir()
	precious := filepath.Join(outside, "log", "syslog")
	if err := errors.Join(os.MkdirAll(precious, 0o700), os.Mkdir(to.WorkDir, 0o700),
		os.Symlink(outside, filepath.Join(to.WorkDir, stagingName))); err != nil {
		t.Fatal(err)
	}
	_, err := restore(to, sample(must(authority.New()), must(authority.NewSealKey())))
	if _, lost := os.Stat(precious); !errors.Is(err, errs.Exists) || lost != nil {
		t.Errorf("got %v, and outside the work_dir: %v", err, lost)
	}
}

// tomorrow is the expiry of the join tokens in these tests.
var tomorrow = time.Now().Add(authority.TokenLife)

// TestMarkRelease checks that the previous release would refuse a backup, which still lists the features of its registry.
func TestMarkRelease(t *testing.T) {
	own := registry.Features(&features.Set{Optional: []string{"x"}})
	for _, variables := range [][]state.Variable{nil, {state.Restore(own.Name, 5, own.Value)}} {
		optional := len(variables)
		marked, got := must(markRelease(variables, "test")), registry.NewState()
		if err := got.Add(registry.Change{Name: marked[0].Name(), Value: marked[0].Value()}); err != nil || len(marked) != 1 {
			t.Fatalf("got %v, %v", marked, err)
		}
		if (&features.Format{}).Check(got.Features, "the backup", "") == nil || len(got.Features.GetOptional()) != optional {
			t.Errorf("got %v", got.Features)
		}
		if left := registry.NewSaved(got, "test").Features(); len(left.GetRequired()) > 0 {
			t.Errorf("after a restore, the first leader keeps %v", left)
		}
	}
}
