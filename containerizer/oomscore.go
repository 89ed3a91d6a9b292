package containerizer

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"mezzo/isolator/freezer"
)

// maxRescored bounds the work of inheritOOMScore for a process that forks without end.
const maxRescored = 64

// inheritOOMScore gives an extra process, and the children that it already has, the oom_score_adj of its container's first
// process. The runtime gives the extra process the score with which the container was created, and runc ignores any other in the process's
// spec. That score is wrong after a resize, and the kernel kills the whole container if it kills any of its processes.
func inheritOOMScore(rec record, pid uint32) {
	score, err := os.ReadFile(oomScoreFile(rec.pid))
	if has, _ := os.ReadFile(oomScoreFile(pid)); err != nil || bytes.Equal(has, score) {
		return
	}
	// Each parent comes before its children, so a child that is not listed yet inherits the new score.
	for pids, i := []uint32{pid}, 0; i < min(len(pids), maxRescored); i++ {
		if setOOMScore(rec, pids[i], score) {
			pids = append(pids, children(pids[i])...)
		}
	}
}

func oomScoreFile(pid uint32) string { return fmt.Sprintf("/proc/%d/oom_score_adj", pid) }

// setOOMScore sets the score of a process, and reports whether that process still runs in the container.
func setOOMScore(rec record, pid uint32, score []byte) bool {
	// An open file stays bound to its process. So if the ID was not reused before the check, the write can't hit another process.
	f, err := os.OpenFile(oomScoreFile(pid), os.O_WRONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	if _, err = freezer.Find(rec.id, pid); err == nil {
		_, err = f.Write(score)
	}
	return err == nil
}

// children returns the IDs of the child processes of all threads of a process.
func children(pid uint32) (pids []uint32) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // the pattern is valid
	for _, file := range files {
		text, _ := os.ReadFile(file) // the thread may have ended
		for field := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.ParseUint(field, 10, 32); err == nil {
				pids = append(pids, uint32(child))
			}
		}
	}
	return pids
}
