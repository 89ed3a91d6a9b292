package containerizer

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/wire/grant"
	"mezzo/containerizer/tinyinit"
	"mezzo/internal/tenantfs"
	"mezzo/isolator"
)

// trialTenant owns the users of the containers of Try. No role begins with a slash, so no task has the same ones.
const trialTenant = "/trial "

// Try starts and removes a container that has nothing of a tenant's, and returns why it can't. The container goes the way of a task's:
// it has an image, a sandbox, a user namespace, cgroups and a shim. Its image is built here, so no registry has a say, and it mounts
// no file system of the host, which might hang. Try creates and removes the directory sandbox. It also makes sure that the
// directory volumes can be written to, if that exists.
//
// A limit that tenants can use up causes no error, because a tenant must not be able to take the machine out of service.
func (c *Containerizer) Try(ctx context.Context, sandbox, volumes string) error {
	if err := checkWritable(volumes); err != nil {
		return err
	}
	if err := c.removeTrials(ctx); err != nil {
		return err
	}
	archive := filepath.Join(c.cfg.StateDir, "trial.tar")
	if err := writeTrialImage(archive); err != nil {
		return err
	}
	defer c.trialSandbox.leave(sandbox)
	if err := c.trialSandbox.enter(sandbox); err != nil {
		return err
	}
	s := Spec{
		ID: ids.ContainerID("trial-" + rand.Text()), Image: "file://" + archive, Sandbox: sandbox, Tenant: trialTenant,
		Value: "/trial", Args: slices.Concat([]string{"/trial"}, tinyinit.Args("", []string{"/none"}, nil)),
		Terms:  Terms{Grant: grant.Everything()},
		Limits: isolator.Limits{CPURequestMilli: 1000, CPULimitMilli: isolator.Unlimited, MemLimitBytes: 64 << 20},
	}
	s.NoNetwork = true
	_, err := c.lockAndLaunch(ctx, &s)
	if c.Destroy(ctx, s.ID) != nil {
		c.trials.Store(s.ID, nil)
	}
	if errors.Is(err, errs.Exhausted) {
		return nil
	}
	return err
}

// trialSandbox counts the calls of Try that use the sandbox. They overlap if one has outlasted its caller's time limit.
type trialSandbox struct {
	mu    sync.Mutex
	users int
}

// enter creates the sandbox. The caller must call leave, also after an error.
func (s *trialSandbox) enter(dir string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users++
	return os.MkdirAll(dir, 0o711)
}

// leave removes the sandbox, unless another trial uses it.
func (s *trialSandbox) leave(dir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users--; s.users == 0 {
		_ = tenantfs.RemoveAll(dir) // the next trial can use what remains
	}
}

// maxLeftTrials limits the containers that Try leaves behind. A broken runtime can't remove them either.
const maxLeftTrials = 3

// removeTrials removes the containers that earlier calls of Try have left behind, and returns an error if too many remain. After a
// restart, they are orphans of Recover.
func (c *Containerizer) removeTrials(ctx context.Context) error {
	left := 0
	for id := range c.trials.Range {
		err := c.Destroy(ctx, id.(ids.ContainerID))
		if err == nil {
			c.trials.Delete(id)
		} else if left++; left == maxLeftTrials {
			return fmt.Errorf("it can't remove the earlier ones: %w", cmp.Or(errors.Unwrap(err), err)) // without the ID, which changes
		}
	}
	return nil
}

// checkWritable returns an error if the file system of dir is read-only or fails. It leaves no trace there.
func checkWritable(dir string) error {
	f, err := os.OpenFile(dir, unix.O_TMPFILE|os.O_WRONLY, 0o600)
	if err == nil {
		return f.Close()
	}
	if errors.Is(err, unix.EROFS) || errors.Is(err, unix.EIO) || errors.Is(err, unix.EPERM) {
		return err
	}
	return nil
}

// writeTrialImage writes an image in the format of `docker save`, unless the file has it already. Its only program is a copy of the init.
func writeTrialImage(path string) error {
	layer := tarOf(tarFile{"trial", tinyinit.Executable(false)})
	config := fmt.Sprintf(`{"os":"linux","architecture":%q,"rootfs":{"type":"layers","diff_ids":[%q]}}`,
		runtime.GOARCH, digest.FromBytes(layer))
	image := tarOf(tarFile{"layer.tar", layer}, tarFile{"config.json", []byte(config)},
		tarFile{"manifest.json", []byte(`[{"Config":"config.json","Layers":["layer.tar"]}]`)})
	if present, _ := os.ReadFile(path); bytes.Equal(present, image) { // a file that can't be read is written again
		return nil
	}
	return os.WriteFile(path, image, 0o600)
}

type tarFile struct {
	name    string
	content []byte
}

// tarOf returns an archive of executable files.
func tarOf(files ...tarFile) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range files { // writing to memory can't fail
		_ = w.WriteHeader(&tar.Header{Name: f.name, Mode: 0o555, Size: int64(len(f.content))})
		_, _ = w.Write(f.content)
	}
	_ = w.Close()
	return b.Bytes()
}
