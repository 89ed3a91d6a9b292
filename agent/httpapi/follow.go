package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"mezzo/agent/sandbox/follow"
	"mezzo/agent/sandbox/tasklog"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/web"
	"mezzo/containerizer/logger"
	"mezzo/internal/tenantfs/files"
)

// follow streams a container's stdout and stderr to the caller, in the order of their arrival, until the
// container exits. It serves ATTACH_CONTAINER_OUTPUT. tailBytes is how much earlier output to
// send from each file first. Once the headers are sent, errors can't be reported, so follow just
// ends the stream and returns nil.
func (s *containerCalls) follow(w http.ResponseWriter, r *http.Request, c listedContainer, tailBytes uint64) error {
	root, account := c.sandbox(s.workDir), accountIn(r.Context())
	closed, err := s.accounts.logs.Open(account)
	if err != nil {
		return err
	}
	defer closed()
	leave, err := s.accounts.reads.Enter(r.Context(), account) // a task can make the search for the beginning costly
	if err != nil {
		return err
	}
	log, err := tasklog.Open(files.Place{Root: root}, tasklog.Options{
		Streams: []string{logger.Stdout, logger.Stderr}, Lines: tasklog.All, Bytes: int64(min(tailBytes, tasklog.All)), Raw: true,
	})
	leave()
	if err != nil {
		return err
	}
	defer log.Close()
	// Clear the read deadline: net/http keeps reading in order to detect a closed connection, and an
	// expired deadline would cancel the request.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	out, err := openOutput(w, r)
	if err != nil {
		return err
	}
	follower, heartbeat := s.followers.Follow(c.id), time.NewTicker(streamHeartbeat)
	defer follower.Close()
	defer heartbeat.Stop()
	for ended := false; sendRemaining(log, out) == nil && !ended; {
		wakeup, err := follower.Wait(r.Context(), log.Newest())
		if err == nil && wakeup != follow.Written { // before reading the files, so that the last read sees all output
			ended, err = s.isGone(r.Context(), c.id)
		}
		select {
		case <-heartbeat.C:
			err = cmp.Or(err, out.heartbeat())
		default:
		}
		if err != nil {
			return nil
		}
	}
	return nil
}

// isGone reports whether a container no longer exists. It needs no full snapshot for a live task's or executor's container.
func (s *containerCalls) isGone(ctx context.Context, id ids.ContainerID) (bool, error) {
	if view, err := s.viewOf(ctx, id); err != nil || (&Snapshot{View: view}).exists(id) {
		return false, err
	}
	snap, err := s.snapshot(ctx)
	return err == nil && !snap.exists(id), err
}

// sendRemaining sends the output that log has not returned yet.
func sendRemaining(log *tasklog.Log, out *outputStream) error {
	for {
		p, err := log.Next(false /* wholeRunes */)
		if len(p.Data) == 0 || err != nil {
			return err
		}
		if p.Overtaken {
			if err := out.data(agent.ProcessIO_Data_STDERR, []byte("\n"+web.GapNote)); err != nil {
				return err
			}
		}
		stream := agent.ProcessIO_Data_STDOUT
		if p.Stream == logger.Stderr {
			stream = agent.ProcessIO_Data_STDERR
		}
		if err := out.data(stream, p.Data); err != nil {
			return err
		}
	}
}
