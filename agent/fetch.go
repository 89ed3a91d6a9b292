package agent

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"mezzo/agent/fetch"
	"mezzo/agent/launch"
	"mezzo/api/grant"
	"mezzo/containerizer"
	"mezzo/containerizer/logger"
)

// fetchURIs downloads the URIs of a container's command into its sandbox. The containerizer calls it
// during the launch, through Spec.PopulateSandbox. Progress is reported
// to the framework and also written to the sandbox's stderr file.
func (s *containers) fetchURIs(ctx context.Context, p launch.Plan, user containerizer.SandboxUser, stalled func()) error {
	note := func(text string) {
		s.reportProgress(p.Spec.ID, text)
		s.logToSandbox(p.Spec.Sandbox, text)
	}
	// The containerizer fetches before it compares the container with its grant, and sometimes before it has a network.
	ownNetwork := p.Spec.NoNetwork || p.Spec.Network != nil || s.daemon.Network(p.Spec.ID) != nil ||
		!p.Spec.Terms.Grant.Allows(grant.Network)
	job := fetch.Job{
		Sandbox: p.Spec.Sandbox, Principal: p.Principal, UID: user.UID, GID: user.GID,
		User:   cmp.Or(p.Spec.User, strconv.FormatUint(uint64(user.UID), 10)),
		Hidden: append([]string{s.workDir}, user.Hidden...), OwnNetwork: ownNetwork,
		ClusterRange: s.clusterRange(), URIs: p.URIs, Progress: note, Stalled: stalled,
		Charge: user.Charge, Reach: s.reach(p.Role, p.Principal),
	}
	if user.Namespace != nil {
		job.Mapped = &fetch.MappedUser{UID: user.HostUID, GID: user.HostGID, Namespace: user.Namespace}
	}
	err := s.fetcher.Fetch(ctx, job)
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
