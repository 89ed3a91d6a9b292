package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"mezzo/test/e2e/cluster"
)

// template is a snapshot of a booted guest. Nodes are restored from it, which is much faster than
// booting each of them. Its directory has three files: the disk, the RAM and the state of the devices.
// For a kind whose nodes boot, it has only the disks, as the guest left them when it powered off.
type template struct {
	dir   string
	image image
	size  size
	accel accel
}

func (t template) ram() string   { return filepath.Join(t.dir, "ram") }
func (t template) state() string { return filepath.Join(t.dir, "state") }

// id is the same for two templates if their nodes are alike.
func (t template) id() string { return fmt.Sprint(t.dir, t.size) }

// machine returns the machine that is booted to create t, with its files in dir. makeTemplate
// renames dir to t.dir once the template is complete.
func (t template) machine(dir string) machine {
	return machine{name: "mezzo-template", dir: dir, ram: filepath.Join(dir, "ram"), image: t.image, size: t.size, accel: t.accel}
}

// template returns the template for nodes of kind k and size s, creating it and its image if necessary. If that
// fails with KVM, and the user did not ask for KVM, template retries with software emulation (TCG).
func (w *workspace) template(ctx context.Context, k *kind, s size) (template, error) {
	img, err := w.image(ctx, k)
	if err != nil {
		return template{}, err
	}
	if k.emulated != nil {
		return w.templateOn(ctx, img, s, *k.emulated)
	}
	a, err := w.findAccel(ctx)
	if err != nil {
		return template{}, err
	}
	t, err := w.templateOn(ctx, img, s, a)
	if err == nil || ctx.Err() != nil || !a.autodetected {
		return t, err
	}
	w.log("template: kvm failed, falling back to emulation: %v", err)
	if err := w.markKVMBroken(); err != nil {
		return template{}, err
	}
	return w.templateOn(ctx, img, s, tcg)
}

// templateOn returns the template for accelerator a, creating it if it is not cached. The cache key
// is a hash of QEMU's version, its command line and warmUp.
func (w *workspace) templateOn(ctx context.Context, img image, s size, a accel) (template, error) {
	version, err := exec.CommandContext(ctx, img.qemu, "--version").Output()
	if err != nil {
		return template{}, fmt.Errorf("%s: %w", img.qemu, err)
	}
	t := template{image: img, size: s, accel: a}
	// "/" is a placeholder, because the real directory is derived from the hash.
	m := t.machine("/")
	if img.kind.boots {
		m.size = img.kind.size // the disks fit all sizes
	}
	hash := sha256.Sum256(fmt.Append(version, m.args(), img.kind.warmUp, img.kind.disks))
	t.dir = filepath.Join(img.dir, fmt.Sprintf("template-%x", hash[:6]))

	unlock, err := w.lock(ctx, filepath.Join(w.cache, img.kind.name+".template.lock"))
	if err != nil {
		return template{}, err
	}
	defer unlock()
	if _, err := os.Stat(t.dir); err == nil {
		now := time.Now()
		return t, os.Chtimes(t.dir, now, now) // record the use for pruneTemplates
	}
	if err := w.makeTemplate(ctx, t); err != nil {
		return template{}, err
	}
	return t, pruneTemplates(img.dir)
}

// makeTemplate boots and saves a guest in a temporary directory, which it then renames to t.dir. The
// caller must hold the lock on the templates of its kind.
func (w *workspace) makeTemplate(ctx context.Context, t template) error {
	w.log("template: booting (%s, %d CPUs, %d MiB)", t.accel.Name, t.size.CPUs, t.size.MemoryMiB)
	work := filepath.Join(w.cache, t.image.kind.name+".template.new")
	m := t.machine(work)
	// Clean up after an earlier run that was interrupted.
	if err := kill(ctx, work, m.name); err != nil {
		return err
	}
	if err := os.RemoveAll(work); err != nil {
		return err
	}
	if err := os.Mkdir(work, 0o755); err != nil {
		return err
	}
	if err := overlay(ctx, diskFile(work, rootDisk), t.image.disk(), "raw"); err != nil {
		return err
	}
	for disk, size := range t.image.kind.disks {
		if err := command(ctx, "qemu-img", "create", "-q", "-f", "qcow2", diskFile(work, disk), size); err != nil {
			return err
		}
	}
	proc, err := m.launch("") // in a new network namespace
	if err != nil {
		return err
	}
	err = w.bootAndSave(ctx, m)
	_ = proc.Process.Kill() // QEMU may still run if bootAndSave failed
	_ = proc.Wait()         // the exit status is irrelevant
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return m.diagnose(err)
	}
	w.log("template: done")
	return os.Rename(work, t.dir)
}

// bootAndSave waits for m to boot, runs warmUp, saves the guest and waits until QEMU has exited.
func (w *workspace) bootAndSave(ctx context.Context, m machine) error {
	s, err := dialSerial(ctx, m)
	if err != nil {
		return err
	}
	defer s.close()
	if err := s.ready(m.bootTimeout()); err != nil {
		return err
	}
	w.log("template: booted")
	for _, line := range m.image.kind.warmUp {
		if err := s.run(line, m.bootTimeout()); err != nil {
			return err
		}
	}
	w.log("template: warmed up")
	if m.image.kind.boots {
		err = s.send("systemctl poweroff")
	} else {
		err = saveState(ctx, m)
	}
	if err != nil {
		return err
	}
	return poll(ctx, m.accel.timeout(time.Minute), func() error {
		if pid(m.dir, m.name) != 0 {
			return errors.New("QEMU did not exit")
		}
		return nil
	})
}

// bootTimeout is how long the boot of m, or one command of its warm-up, may take.
func (m machine) bootTimeout() time.Duration { return m.accel.timeout(m.image.kind.bootTimeout) }

// saveState pauses the guest through QEMU's control protocol (QMP), saves its device state by "migrating" it to a file, and
// asks QEMU to exit. The RAM is already in a file of its own.
func saveState(ctx context.Context, m machine) error {
	q, err := dialQMP(ctx, m)
	if err != nil {
		return err
	}
	defer q.close()
	if err := q.do("stop", nil, nil); err != nil {
		return err
	}
	if err := q.migrate(ctx, "migrate", "exec:cat >"+cluster.Quote(m.path("state"))); err != nil {
		return err
	}
	// A clean exit makes QEMU flush the disk image.
	return q.do("quit", nil, nil)
}

// timeout scales a timeout for real hardware to the accelerator's speed.
func (a accel) timeout(d time.Duration) time.Duration { return time.Duration(float64(d) * a.Slow) }

// overlay creates a copy-on-write disk at path on top of backing, a disk in the given format.
func overlay(ctx context.Context, path, backing, format string) error {
	return command(ctx, "qemu-img", "create", "-q", "-f", "qcow2", "-F", format, "-b", backing, path)
}

// pruneTemplates removes all but the two most recently used templates in an image's directory.
func pruneTemplates(dir string) error {
	templates, err := filepath.Glob(filepath.Join(dir, "template-*"))
	if err != nil {
		return err
	}
	lastUsedAt := make(map[string]time.Time)
	for _, t := range templates {
		info, err := os.Stat(t)
		if err != nil {
			return err
		}
		lastUsedAt[t] = info.ModTime()
	}
	slices.SortFunc(templates, func(a, b string) int {
		return cmp.Or(lastUsedAt[b].Compare(lastUsedAt[a]), cmp.Compare(a, b))
	})
	for _, t := range templates[min(2, len(templates)):] {
		if err := os.RemoveAll(t); err != nil {
			return err
		}
	}
	return nil
}
