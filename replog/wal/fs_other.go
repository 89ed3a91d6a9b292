//go:build !linux

package wal

import "os"

// allocate sets the size of the file. Unlike the Linux version, it does not reserve disk space.
func allocate(f *os.File, size int64) error { return f.Truncate(size) }

func (f osFile) Datasync() error { return f.Sync() }
