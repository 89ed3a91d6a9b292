package health

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"mezzo/internal/diskspace"
)

// This file takes the readings from which a Tracker decides whether an agent is sick.

// Containerd describes the agent's containerd. *daemon.Daemon implements it.
type Containerd interface {
	// Dirs returns the directories of images and root file systems.
	Dirs() []string
	// Address returns the path of its socket, next to which it keeps the state of running containers.
	Address() string
	// Silence returns how long containerd has not answered.
	Silence() time.Duration
}

// syncInterval is the time between two test writes that wait for the disk. The others only reach the
// file system, which is cheap, and enough to notice that it has given up.
const syncInterval = 15 * time.Second

// Reader takes readings. It is not safe for concurrent use.
type Reader struct {
	WorkDir    string
	Containerd Containerd // nil if there is none to watch

	synced time.Time // when a test write last reached the disk
}

// Read takes a reading. A slow disk delays it, but is no fault.
func (v *Reader) Read() Reading {
	r := Reading{WriteErr: v.testWrite()}
	dirs := []string{v.WorkDir}
	if v.Containerd != nil {
		dirs = append(dirs, v.Containerd.Dirs()...)
		r.ContainerdSilence = v.Containerd.Silence()
	}
	for _, dir := range dirs {
		if s, err := diskspace.Of(dir); err == nil { // an agent in a container may not see containerd's directories
			r.Disks = append(r.Disks, Disk{Dir: dir, Space: s})
		}
	}
	if v.Containerd != nil {
		socket := v.Containerd.Address()
		if s, err := diskspace.Of(socket); err == nil {
			s.ReadOnly = false // a socket works on a read-only mount
			r.Disks = append(r.Disks, Disk{Dir: filepath.Dir(socket), Space: s})
		}
	}
	return r
}

// testWrite overwrites one byte, so that an idle agent notices a broken disk before a task does.
func (v *Reader) testWrite() error {
	f, err := os.OpenFile(filepath.Join(v.WorkDir, "meta", "write-test"), os.O_WRONLY|os.O_CREATE, 0o600)
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		return nil // too many open files are not the disk's fault
	}
	if err != nil {
		return err
	}
	_, err = f.WriteString("\n")
	if err == nil && time.Since(v.synced) >= syncInterval {
		if err = f.Sync(); err == nil {
			v.synced = time.Now()
		}
	}
	return errors.Join(err, f.Close())
}
