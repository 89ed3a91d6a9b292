package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"mezzo/agent/fetch"
	"mezzo/agent/launch"
	"mezzo/containerizer/logger"
)

// fetchURIs downloads the URIs of a container's command into its sandbox. The containerizer calls it
// during the launch, through Spec.Fill, with the IDs of the container's user. Progress is reported
// to the framework and also written to the sandbox's stderr file.
func (s *containers) fetchURIs(ctx context.Context, p launch.Plan, uid, gid uint32) error {
	user := p.Spec.User
	if user == "" {
		user = strconv.FormatUint(uint64(uid), 10)
	}
	note := func(text string) {
		s.reportProgress(p.Spec.ID, text)
		s.logToSandbox(p.Spec.Sandbox, text)
	}
	err := s.fetcher.Fetch(ctx, fetch.Job{
		Sandbox: p.Spec.Sandbox, UID: uid, GID: gid, User: user, URIs: p.URIs, Progress: note,
		Stalled: func() { s.yieldSlot(p.Spec.ID) },
	})
	if err != nil {
		s.logToSandbox(p.Spec.Sandbox, err.Error())
	}
	return err
}

// logToSandbox appends a timestamped line to a sandbox's stderr file. A failure does not affect the
// launch.
func (s *containers) logToSandbox(sandbox, text string) {
	// The task may have replaced the file, so these flags neither follow a symlink nor block on a FIFO.
	f, err := os.OpenFile(filepath.Join(sandbox, logger.Stderr), logger.OpenFlags, 0)
	if err != nil {
		s.log.Debug("can't open the stderr file of a sandbox", "sandbox", sandbox, "err", err)
		return
	}
	defer f.Close()
	fmt.Fprintf(f, "%s [mezzo] %s\n", time.Now().UTC().Format(time.RFC3339), text)
}
