//go:build !linux

package wal

import "os"

// allocate sets the size of the file. Unlike the Linux version, it does not reserve disk space.
func allocate(f *os.File, size int64) error { return f.Truncate(size) }

// Datasync falls back to a full sync, because fdatasync is not portable.
func (f osFile) Datasync() error { return f.Sync() }
