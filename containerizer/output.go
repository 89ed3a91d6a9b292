package containerizer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"mezzo/api/errs"
	"mezzo/containerizer/logger"
)

// createOutput creates the files stdout and stderr in the sandbox, owned by the container's user. The shim
// copies the output to them (see package logger).
func createOutput(sandbox string, uid, gid uint32) error {
	for _, name := range []string{logger.Stdout, logger.Stderr} {
		f, err := openOutput(filepath.Join(sandbox, name), os.O_CREATE)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Chown(int(uid), int(gid)), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// openOutput opens an output file. It rejects anything but a regular file.
func openOutput(path string, flags int) (*os.File, error) {
	f, err := os.OpenFile(path, logger.OpenFlags|flags, 0o644)
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file: %w", path, errs.Invalid)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
