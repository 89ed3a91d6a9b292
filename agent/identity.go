package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/wire/features"
	"mezzo/internal/atomicfile"
	"mezzo/internal/dirlock"
)

// identity is saved so that the next process on the same work_dir registers as the same agent.
//
// Layout: work_dir/meta/identity.json; version 1.
type identity struct {
	Version int         `json:"version"`
	AgentID ids.AgentID `json:"agent_id"`
	BootID  string      `json:"boot_id"` // boot ID of the kernel under which it was written
	// ExecutorEndpoint is the address that running executors have for the agent.
	ExecutorEndpoint string `json:"executor_endpoint"`
	// HasLatest is set once meta/slaves/latest exists. As in Mesos, an operator can then remove that
	// link to give the agent a new ID.
	HasLatest bool `json:"has_latest"`
}

const identityVersion = 1

// identityFile is the part of identity.json that this release understands. Other JSON members are
// preserved in home.members.
type identityFile struct {
	identity
	Features *features.Set `json:"features,omitempty"` // format extensions in use; see package features
}

// home is the agent's work_dir. It holds the directory's exclusive lock, and loads and saves the
// agent's identity.
type home struct {
	dir              string   // the work_dir
	lock             *os.File // holds the exclusive lock of dir while it is open
	release          string   // this program's release, which the file names as its writer
	bootID           string   // boot ID of the running kernel
	fromNewerRelease bool     // the file needs a newer release, and was opened only to kill all tasks (--recover=cleanup)
	executorEndpoint string   // the address at which this process serves executors
	generation       uint32   // as in link.Hello; once the agent runs, only the linker's goroutine uses it

	mu       sync.Mutex                 // guards the fields below
	saved    identity                   // the identity as it is on disk
	features *features.Set              // the format extensions that the file listed when it was loaded
	marked   bool                       // the file on disk lists features.Release05
	members  map[string]json.RawMessage // all JSON members of the file, including those that newer agents added
}

// openHome creates workDir if necessary, and locks it.
//
// Errors: errs.Conflict if another process is using it.
func openHome(workDir string) (*home, error) {
	if err := os.MkdirAll(workDir, 0o711); err != nil { // tasks of any user have sandboxes in it
		return nil, fmt.Errorf("open work_dir: %w", err)
	}
	if err := os.MkdirAll(filepath.Join(workDir, "meta"), 0o700); err != nil {
		return nil, fmt.Errorf("open work_dir: %w", err)
	}
	lock, err := dirlock.Take(filepath.Join(workDir, "meta"))
	if errors.Is(err, errs.Conflict) {
		return nil, fmt.Errorf("work_dir %q is used by another agent, give each its own: %w", workDir, errs.Conflict)
	}
	if err != nil {
		return nil, fmt.Errorf("open work_dir: %w", err)
	}
	boot, err := bootID()
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return &home{dir: workDir, lock: lock, bootID: boot}, nil
}

func (h *home) close() error { return h.lock.Close() }

func (h *home) identityPath() string { return filepath.Join(h.dir, "meta", "identity.json") }

func (h *home) latestPath() string { return filepath.Join(h.dir, "meta", "slaves", "latest") }

// linkLatest points meta/slaves/latest to an empty directory that is named after the agent's ID.
func (h *home) linkLatest(id ids.AgentID) error {
	if to, _ := os.Readlink(h.latestPath()); to == string(id) {
		return nil
	}
	if err := os.MkdirAll(filepath.Join(filepath.Dir(h.latestPath()), string(id)), 0o700); err != nil {
		return err
	}
	return atomicfile.Symlink(string(id), h.latestPath())
}

// registered saves that a master has accepted the agent, on this machine, under an ID. It fails only
// if a new agent ID or boot ID can't be saved, so that a full disk does not stop an upgraded agent.
func (h *home) registered(id ids.AgentID, log *slog.Logger) error {
	h.generation = max(h.generation, 1)
	originErr := saveOrigin(h.dir, h.generation)
	linkErr := h.linkLatest(id)
	err := h.save(identity{AgentID: id, BootID: h.bootID, ExecutorEndpoint: h.executorEndpoint, HasLatest: linkErr == nil})
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.saved.AgentID != id || h.saved.BootID != h.bootID {
		return err
	}
	if err := errors.Join(originErr, linkErr, err); err != nil {
		log.Warn("can't save all details of the agent's identity", "err", err)
	}
	return nil
}

// load reads the agent's identity; it is zero if the agent has to register as a new one.
//
// Errors: errs.Corrupt if the file is invalid; errs.Unsupported if
// the file requires a feature that this release does not know.
func (h *home) load() (identity, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	data, err := os.ReadFile(h.identityPath())
	if errors.Is(err, fs.ErrNotExist) {
		return identity{}, nil
	}
	if err != nil {
		return identity{}, fmt.Errorf("load identity: %w", err)
	}
	var file identityFile
	err = json.Unmarshal(data, &file)
	if err == nil && file.Version != identityVersion {
		err = fmt.Errorf("version %d, not %d", file.Version, identityVersion)
	}
	if err == nil {
		err = ids.Validate("agent", string(file.AgentID))
	}
	if err != nil {
		return identity{}, fmt.Errorf("load identity: %w: %w; remove %q to register as a new agent", err, errs.Corrupt, h.identityPath())
	}
	if _, err := os.Lstat(h.latestPath()); file.HasLatest && errors.Is(err, fs.ErrNotExist) {
		file.identity = identity{}
	}
	h.saved, h.features = file.identity, file.Features
	h.marked = slices.Contains(file.Features.GetRequired(), features.Release05)
	_ = json.Unmarshal(data, &h.members) // can't fail: data was parsed as an object above
	return file.identity, features.AgentFiles.Check(file.Features, h.identityPath(), newerFilesAdvice)
}

// encode returns the content of identity.json for i. It preserves JSON members that a newer release
// added, by decoding the known members on top of a copy of the old ones.
func (h *home) encode(i identity) ([]byte, error) {
	// Merge keeps the features that only a newer release knows.
	used := features.AgentFiles.Merge(features.AgentFiles.Using(h.release, features.Release04, features.Release05), h.features)
	known, err := json.Marshal(identityFile{identity: i, Features: used})
	if err != nil {
		return nil, err
	}
	members := maps.Clone(h.members)
	if err := json.Unmarshal(known, &members); err != nil {
		return nil, err
	}
	return json.Marshal(members)
}

// save replaces the identity file atomically. It skips the write if nothing changed, so that a full
// disk does not stop an agent that already has an ID.
func (h *home) save(i identity) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	i.Version = identityVersion
	if i == h.saved && h.marked {
		return nil
	}
	data, err := h.encode(i)
	if err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	if err := atomicfile.Write(h.identityPath(), append(data, '\n'), 0o600); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	h.saved, h.marked = i, true
	return nil
}

// forget deletes the identity file, so that the next process registers as a new agent.
func (h *home) forget() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.saved, h.features, h.members = identity{}, nil, nil
	if err := os.Remove(h.identityPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("forget identity: %w", err)
	}
	return atomicfile.SyncDir(filepath.Dir(h.identityPath()))
}

// bootID identifies this run of the kernel: it changes with each reboot.
func bootID() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read boot id: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}
