package dirlock

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"mezzo/api/errs"
)

// Take locks dir exclusively until the caller closes the returned file or the process exits. It uses
// flock(2) on a file named "lock" in dir, and does not block.
//
// Errors: errs.Conflict if dir is already locked, by another process or by this one.
func Take(dir string) (*os.File, error) {
	lock, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		err = fmt.Errorf("%s is used by another process: %w", dir, errs.Conflict)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}
