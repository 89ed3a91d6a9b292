package volume

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/wire/checkpoint"
	"mezzo/internal/atomicfile"
	"mezzo/internal/sorted"
)

// BackupPath returns the path of a copy of the checkpoint's record of reservations and volumes. The copy
// lies beside the volumes, so that it survives a damaged checkpoint and the removal of work_dir/meta.
//
// Layout: one checkpoint.Converted message.
func (s *Persistent) BackupPath() string { return filepath.Join(s.workDir, "volumes", "reservations") }

// SaveBackup brings the backup up to date.
func (s *Persistent) SaveBackup() error {
	path := s.BackupPath()
	if _, err := os.Lstat(path); s.converted.IsEmpty() && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	backup := &checkpoint.Converted{Resources: s.converted.Proto()}
	for _, dir := range sorted.Keys(s.Unwiped()) {
		backup.Unwiped = append(backup.Unwiped, s.all[dir].record())
	}
	err := writeBackup(path, backup)
	s.backupHasNoWipes = len(backup.Unwiped) == 0 && (err == nil || s.backupHasNoWipes)
	return err
}

// dropFinishedWipes removes the wipes that have ended from the backup. It must succeed before a new volume gets such a
// directory, or an agent that loses its checkpoint would wipe the new volume.
func (s *Persistent) dropFinishedWipes() error {
	if s.backupHasNoWipes {
		return nil
	}
	return s.SaveBackup()
}

// writeBackup replaces the file at path, unless it has that content already.
func writeBackup(path string, backup *checkpoint.Converted) error {
	data, err := proto.MarshalOptions{AllowPartial: true}.Marshal(backup)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o711); err != nil {
		return err
	}
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return nil
	}
	return atomicfile.Write(path, data, 0o600)
}

// LoadBackup returns the reservations, volumes and unfinished wipes in the backup; none if there is no backup.
func (s *Persistent) LoadBackup() (*checkpoint.Converted, error) {
	data, err := os.ReadFile(s.BackupPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("recover reservations and volumes: %w", err)
	}
	var c checkpoint.Converted
	if err := (proto.UnmarshalOptions{AllowPartial: true}).Unmarshal(data, &c); err != nil {
		return nil, fmt.Errorf("recover reservations and volumes: %w: %w; remove %q, and create the volumes again to get their data back",
			err, errs.Corrupt, s.BackupPath())
	}
	return &c, nil
}
