package agent

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
)

// origin ties a work_dir to its machine. Like the volumes, it outlives the agent's ID.
//
// Layout: work_dir/meta/machine.json. A second one is beside the named volumes, because the masters recognize those by the ID of their
// disk, also in a copy that lacks meta. Its Generation is not used.
type origin struct {
	Generation uint32        `json:"generation"` // as in link.Hello; 0 if the file does not exist
	Place      workdir.Place `json:"place"`      // of the file's directory, when the agent last registered
}

const originFile = "machine.json"

func metaDir(workDir string) string { return filepath.Join(workDir, "meta") }

func originPath(workDir string) string { return filepath.Join(metaDir(workDir), originFile) }

// originDirs returns those directories of a work_dir that exist, and get an origin.
func originDirs(workDir string) []string {
	return slices.DeleteFunc([]string{metaDir(workDir), workdir.NamedRoot(workDir)}, func(dir string) bool {
		_, err := os.Stat(dir)
		return errors.Is(err, fs.ErrNotExist)
	})
}

func loadOrigin(path string) (o origin, err error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return o, nil
	}
	if err != nil {
		return o, fmt.Errorf("open work_dir: %w", err)
	}
	if err := json.Unmarshal(data, &o); err != nil {
		return o, fmt.Errorf("open work_dir: %w: %w; remove %q", err, errs.Corrupt, path)
	}
	return o, nil
}

// saveOrigin ties workDir to this machine.
func saveOrigin(workDir string, generation uint32) error {
	for _, dir := range originDirs(workDir) {
		here, err := workdir.PlaceOf(dir)
		if err != nil {
			return err
		}
		data, err := json.Marshal(origin{Generation: generation, Place: here})
		if err != nil {
			return err
		}
		if err := writeIfChanged(filepath.Join(dir, originFile), data); err != nil {
			return err
		}
	}
	return nil
}

// writeIfChanged is like atomicfile.Write, but leaves the file alone if it already contains data.
func writeIfChanged(path string, data []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return nil
	}
	return atomicfile.Write(path, data, 0o600)
}

// CheckWorkDir returns an error if workDir may be a copy of another agent's. It changes nothing. New
// calls it too, but a program should call it before it uses the certificate or the containerd in workDir.
//
// Errors: errs.Conflict; errs.Corrupt.
func CheckWorkDir(workDir string) error {
	for _, dir := range originDirs(workDir) {
		if err := checkOrigin(workDir, dir); err != nil {
			return err
		}
	}
	return nil
}

// checkOrigin is CheckWorkDir for one of originDirs.
func checkOrigin(workDir, dir string) error {
	o, err := loadOrigin(filepath.Join(dir, originFile))
	if err != nil || o.Generation == 0 {
		return err
	}
	here, err := workdir.PlaceOf(dir)
	if err != nil {
		return fmt.Errorf("open work_dir: %w", err)
	}
	if why := o.Place.Difference(here); why != "" {
		original := strings.TrimSuffix(o.Place.Path, strings.TrimPrefix(dir, filepath.Clean(workDir)))
		return fmt.Errorf("work_dir %s may be a copy of %s on %s, because %s. Nothing was changed. To add an agent, give it an empty work_dir. "+
			"To move that agent here with its volumes, make sure that it and its tasks have stopped, and run this command once with "+
			"--recover=moved: %w", workDir, original, o.Place.Hostname, why, errs.Conflict)
	}
	return nil
}

// ClaimWorkDir declares that workDir was moved to this machine. Once its agent has registered, the
// masters refuse the copies that were left behind.
//
// Errors: fs.ErrNotExist if no agent has used workDir; errs.Conflict if one is using it.
func ClaimWorkDir(workDir string) (err error) {
	if _, err := os.Stat(metaDir(workDir)); err != nil {
		if errors.Is(err, fs.ErrNotExist) && len(originDirs(workDir)) > 0 { // It has only the volumes.
			return saveOrigin(workDir, 1)
		}
		return fmt.Errorf("found no agent in work_dir; mount or copy it first: %w", err)
	}
	h, err := openHome(workDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.close()) }()
	o, err := loadOrigin(originPath(workDir))
	if err != nil {
		return err
	}
	return saveOrigin(workDir, max(o.Generation, 1)+1)
}

// loadGeneration sets h.generation. Call it after h.load.
func (h *home) loadGeneration() error {
	o, err := loadOrigin(originPath(h.dir))
	h.generation = o.Generation
	// If the origin was lost or never saved, an unchanged boot ID shows that this is the same machine.
	if o.Generation == 0 && (h.saved.AgentID == "" || h.saved.BootID == h.bootID) {
		h.generation = 1
	}
	return err
}
