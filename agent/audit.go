package agent

import (
	"context"
	"crypto/tls"
	"path/filepath"
	"sync/atomic"

	"mezzo/access/authority"
	"mezzo/access/trail"
	"mezzo/api/wire/link"
)

// auditReporter passes the agent's audit entries to the master that has welcomed the agent last.
type auditReporter struct {
	*trail.Outbox
	leader atomic.Value // has a string, the master's address
}

func newAuditReporter(hostname, workDir string, d Deps) *auditReporter {
	var cfg *tls.Config
	if d.Identity != nil {
		cfg = authority.Client(d.Identity, authority.Master)
	}
	r := &auditReporter{}
	r.leader.Store("")
	r.Outbox = trail.Open(trail.Config{
		Machine: hostname, File: filepath.Join(workDir, "meta", trail.FileName), Log: d.Log.With("component", "trail"),
		Send: trail.ToLeader(cfg, func() string { return r.leader.Load().(string) }),
	})
	return r
}

// dialer returns a dialer whose streams tell r which master leads.
func (r *auditReporter) dialer(dial dialer) dialer {
	return func(ctx context.Context, addr string) (stream, func(), error) {
		s, closeStream, err := dial(ctx, addr)
		return reportingStream{s, r, addr}, closeStream, err
	}
}

type reportingStream struct {
	stream
	reporter *auditReporter
	master   string // the address at the other end
}

// Recv implements stream.
func (s reportingStream) Recv() (*link.FromMaster, error) {
	m, err := s.stream.Recv()
	if m.GetWelcome() != nil {
		s.reporter.leader.Store(s.master)
		s.reporter.Retry()
	}
	return m, err
}
