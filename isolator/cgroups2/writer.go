package cgroups2

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"mezzo/api/errs"
	"mezzo/isolator/internal/kfile"
)

// apply writes settings to a cgroup, in order, and reads each back.
//
// Errors: errs.NotFound if the cgroup was removed, errs.Unsupported if the kernel lacks a file
// that is not optional, errs.Conflict if the kernel stored another value.
func apply(dir string, settings []Setting, pageBytes int64) error {
	for _, s := range settings {
		err := writeAndVerify(dir, s, pageBytes)
		if err == nil || (s.Optional && errors.Is(err, errs.Unsupported)) {
			continue
		}
		return err
	}
	return nil
}

// writeAndVerify writes one setting and reads it back.
func writeAndVerify(dir string, s Setting, pageBytes int64) error {
	path := filepath.Join(dir, s.File)
	if err := write(dir, s.File, s.Value); err != nil {
		return classifyMissing(dir, err)
	}
	got, err := os.ReadFile(path)
	if err != nil {
		return classifyMissing(dir, fmt.Errorf("read back: %w", err))
	}
	if !sameValue(s.File, s.Value, string(got), pageBytes) {
		return fmt.Errorf("set %s to %q: the value read back is %q: %w", path, s.Value, bytes.TrimSpace(got), errs.Conflict)
	}
	return nil
}

// classifyMissing wraps an error about a missing file of the cgroup with errs.NotFound if the
// whole cgroup was removed, or with errs.Unsupported if the kernel lacks the file. It returns other
// errors unchanged.
func classifyMissing(dir string, err error) error {
	if errors.Is(err, syscall.ENODEV) { // the cgroup was removed while the file was open
		return fmt.Errorf("%w: %w", errs.NotFound, err)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	class := errs.Unsupported
	if _, statErr := os.Stat(dir); errors.Is(statErr, fs.ErrNotExist) {
		class = errs.NotFound
	}
	return fmt.Errorf("%w: %w", class, err)
}

// write writes a value to an existing file. It never creates one: if the file is not there, the
// error is fs.ErrNotExist.
func write(dir, file, value string) error {
	path := filepath.Join(dir, file)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return fmt.Errorf("set %s to %q: %w", path, value, err)
	}
	_, err = f.WriteString(value)
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("set %s to %q: %w", path, value, err)
	}
	return nil
}

// sameValue reports whether got, as read back from a cgroup file, matches want, the value written.
// The kernel rounds memory sizes down to whole pages, and shows the largest such size (1<<63 minus
// one page) as "max".
func sameValue(file, want, got string, pageBytes int64) bool {
	w, g := strings.Fields(want), strings.Fields(got)
	if len(w) != len(g) {
		return false
	}
	for i := range w {
		if w[i] == g[i] {
			continue
		}
		// Only memory sizes may differ. kfile.Limit parses a number or "max".
		n, isNumber, err := kfile.Limit([]byte(w[i]))
		if err != nil || !isNumber || !strings.HasPrefix(file, "memory.") {
			return false
		}
		stored, isNumber, err := kfile.Limit([]byte(g[i]))
		if err != nil {
			return false
		}
		page := uint64(pageBytes)
		if !isNumber {
			stored = 1<<63 - page // the size that reads as "max"
		}
		if roundedDown := n / page * page; stored != roundedDown {
			return false
		}
	}
	return true
}

// ignoreMissing returns err, or nil if err means that a file does not exist.
func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
