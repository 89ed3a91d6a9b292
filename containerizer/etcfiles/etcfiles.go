// Package etcfiles writes the /etc/hostname, /etc/hosts and /etc/resolv.conf of containers, and keeps
// the last two up to date with the host's.
//
// Mounting the host's own files would not do. A bind mount refers to an inode, and programs such as
// systemd-resolved replace the file, so a container would keep the old name servers forever. Each
// container therefore mounts copies, which Refresh rewrites in place. A copy that the container has
// edited is left alone.
package etcfiles

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"mezzo/internal/atomicfile"
	"mezzo/internal/tenantfs"
)

// Names of the files, both in /etc and in a container's directory.
const (
	Hostname   = "hostname"
	Hosts      = "hosts"
	ResolvConf = "resolv.conf"
)

// recordFile holds a container's record, so that a restarted agent can refresh the copies.
const recordFile = "record.json"

// record describes the copies of one container.
type record struct {
	Overrides Overrides
	Host      map[string][]byte // the host's files that the copies were last made from, by name
}

// Store holds the copies of all containers of an agent, in one directory for each. It is safe for
// concurrent use.
type Store struct {
	dir     string
	hostEtc string // "/etc", except in tests

	mu sync.Mutex // serializes all changes in dir
	// current has the host's files that all copies were made from. It is nil if some may be outdated.
	current map[string][]byte
}

// New returns the Store in dir, for the host's files in hostEtc.
func New(dir, hostEtc string) *Store { return &Store{dir: dir, hostEtc: hostEtc} }

// Path returns the path of a container's copy of a file.
func (s *Store) Path(container, name string) string { return filepath.Join(s.dir, container, name) }

// Write creates the three files of a container. owner is their user and group on the host; -1 keeps
// the caller's.
func (s *Store) Write(container, hostname string, o Overrides, owner int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	host, err := s.readHost()
	if err != nil {
		return err
	}
	if !sameFiles(host, s.current) {
		s.current = nil
	}
	// Other users of the host must not enter, because a container can make its files setuid programs.
	if err := os.MkdirAll(filepath.Join(s.dir, container), 0o700); err != nil {
		return err
	}
	for name, text := range map[string]string{
		Hostname: hostname + "\n", Hosts: o.apply(Hosts, host[Hosts]), ResolvConf: o.apply(ResolvConf, host[ResolvConf]),
	} {
		path := s.Path(container, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return err
		}
		if err := errors.Join(os.Chmod(path, 0o644), os.Chown(path, owner, owner)); err != nil { // Chmod undoes the umask
			return err
		}
	}
	return s.save(container, record{o, host})
}

// Remove removes the files of a container. It is idempotent.
func (s *Store) Remove(container string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return tenantfs.RemoveAll(filepath.Join(s.dir, container))
}

// Refresh passes changes of the host's files on to all containers. If there are none, it only reads
// two files. After an error, the next call tries again.
func (s *Store) Refresh() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	host, err := s.readHost()
	if err != nil || sameFiles(host, s.current) {
		return err
	}
	s.current = nil
	containers, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, c := range containers {
		err = errors.Join(err, s.refresh(c.Name(), host))
	}
	if err == nil {
		s.current = host
	}
	return err
}

// refresh updates the copies of one container. If the host lacks a file, perhaps because a program is
// replacing it, the copy stays as it is.
func (s *Store) refresh(container string, host map[string][]byte) error {
	encoded, err := os.ReadFile(s.Path(container, recordFile))
	if errors.Is(err, fs.ErrNotExist) { // the container's launch or removal was interrupted
		return nil
	}
	var r record
	if err == nil {
		err = json.Unmarshal(encoded, &r)
	}
	if err != nil {
		return fmt.Errorf("container %s: %w", container, err)
	}
	if sameFiles(host, r.Host) {
		return nil
	}
	for name, text := range host {
		if err := rewrite(s.Path(container, name), r.Overrides.apply(name, r.Host[name]), r.Overrides.apply(name, text)); err != nil {
			return err
		}
		r.Host[name] = text
	}
	return s.save(container, r)
}

// save replaces a container's record atomically. It does not sync, because containers don't outlive a reboot.
func (s *Store) save(container string, r record) error {
	encoded, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.WriteUnsynced(s.Path(container, recordFile), encoded, 0o600)
}

// readHost returns the host's files by name, without those that are missing or empty.
func (s *Store) readHost() (map[string][]byte, error) {
	host := make(map[string][]byte)
	for _, name := range []string{Hosts, ResolvConf} {
		text, err := os.ReadFile(filepath.Join(s.hostEtc, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if len(text) > 0 {
			host[name] = text
		}
	}
	return host, nil
}

func sameFiles(a, b map[string][]byte) bool { return maps.EqualFunc(a, b, bytes.Equal) }

// rewrite changes the text of a file in place, unless it differs from before.
func rewrite(path, before, after string) (err error) {
	f, err := os.OpenFile(path, os.O_RDWR|syscall.O_NONBLOCK, 0) // the container's lease on the file must not block the agent
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	text, err := io.ReadAll(io.LimitReader(f, int64(len(before))+1))
	if err != nil || string(text) != before {
		return err
	}
	// A reader must never find an empty file or the end of the old text, so blank lines cover that first.
	padding := strings.Repeat("\n", max(0, len(before)-len(after)))
	if _, err := f.WriteAt([]byte(after+padding), 0); err != nil {
		return err
	}
	return f.Truncate(int64(len(after)))
}
