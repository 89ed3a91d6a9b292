package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"mezzo/api/checkpoint"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/resources"
)

// backupPath returns the path of a copy of the checkpoint's record of reservations and volumes. The copy
// lies beside the volumes, so that it survives a damaged checkpoint and the removal of work_dir/meta.
//
// Layout: one checkpoint.Converted message.
func backupPath(workDir string) string { return filepath.Join(workDir, "volumes", "reservations") }

func saveBackup(workDir string, converted resources.Resources) error {
	path := backupPath(workDir)
	if _, err := os.Lstat(path); converted.IsEmpty() && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	data, err := proto.MarshalOptions{AllowPartial: true}.Marshal(&checkpoint.Converted{Resources: converted.Proto()})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o711); err != nil {
		return err
	}
	return writeIfChanged(path, data)
}

// loadBackup returns the reservations and volumes in the backup; none if there is no backup.
func loadBackup(workDir string) ([]*v1.Resource, error) {
	data, err := os.ReadFile(backupPath(workDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("recover reservations and volumes: %w", err)
	}
	var c checkpoint.Converted
	if err := (proto.UnmarshalOptions{AllowPartial: true}).Unmarshal(data, &c); err != nil {
		return nil, fmt.Errorf("recover reservations and volumes: %w: %w; remove %q, and create the volumes again to get their data back",
			err, errs.Corrupt, backupPath(workDir))
	}
	return c.GetResources(), nil
}
