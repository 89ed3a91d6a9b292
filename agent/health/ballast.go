package health

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
)

// This file keeps a few useless files in an agent's work_dir. On a full disk the agent deletes
// some, to get the bytes and inodes that it needs to start or to save its state.
//
// The ballast is dropped in pieces, because a task that is still writing may take the space first.

const (
	pieces      = 4
	pieceInodes = 16
	pieceBytes  = 512 << 10
)

func piecePath(workDir string, n int) string {
	return filepath.Join(workDir, "meta", "ballast", strconv.Itoa(n))
}

// FillBallast creates the pieces that are missing.
func FillBallast(workDir string) error {
	for n := range pieces {
		dir := piecePath(workDir, n)
		last := filepath.Join(dir, "bytes")
		if st, err := os.Stat(last); err == nil && st.Size() == pieceBytes {
			continue
		}
		err := os.MkdirAll(dir, 0o700)
		for i := 0; i < pieceInodes && err == nil; i++ {
			err = os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600)
		}
		data := make([]byte, pieceBytes)
		_, _ = rand.Read(data) // never fails; zeros would take no space on a file system that compresses
		if err := errors.Join(err, os.WriteFile(last, data, 0o600)); err != nil {
			return err
		}
	}
	return nil
}

// DropBallast deletes one piece, and reports whether there was one.
func DropBallast(workDir string) bool {
	for n := range pieces {
		dir := piecePath(workDir, n)
		if _, err := os.Stat(dir); err == nil && tenantfs.RemoveAll(dir) == nil {
			diskspace.Settle(workDir)
			return true
		}
	}
	return false
}

// DropBallastIfFull deletes one piece if the disk has less than half a piece free.
func DropBallastIfFull(workDir string) {
	s, err := diskspace.Of(workDir)
	if err == nil && (s.FreeBytes < pieceBytes/2 || s.Inodes > 0 && s.FreeInodes < pieceInodes/2) {
		DropBallast(workDir)
	}
}
