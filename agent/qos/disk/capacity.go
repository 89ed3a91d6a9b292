package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"mezzo/internal/atomicfile"
	"mezzo/internal/diskspace"
)

// Capacity returns the bytes that an agent's tasks could ever have: the size of its disk, minus the files of other programs and the
// blocks that only root may use.
//
// Only on a new work_dir is it certain that all used space is foreign, so Capacity records it then. Later calls only lower the
// record, because the agent's reservations must still fit. Without a record, nothing counts as foreign.
//
// Layout: work_dir/meta/disk-foreign-bytes has one decimal number.
func Capacity(workDir string, isNew bool) (uint64, error) {
	disk, err := diskspace.Of(workDir)
	if err != nil {
		return 0, err
	}
	path := filepath.Join(workDir, "meta", "disk-foreign-bytes")
	text, _ := os.ReadFile(path) // a record that can't be read is none
	foreign, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	used := disk.Bytes - min(disk.Bytes, disk.FreeBytes)
	hasMuchMoreRoom := used+disk.Bytes/20 < foreign // a small gain is not worth a change of the agent's resources
	if isNew || hasMuchMoreRoom {
		if err := atomicfile.Write(path, fmt.Appendln(nil, used), 0o600); err == nil {
			foreign = used
		} else if isNew {
			return 0, fmt.Errorf("record the free space of the work_dir: %w", err)
		}
	}
	return disk.Bytes - min(disk.Bytes, foreign), nil
}
