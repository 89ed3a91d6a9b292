package containerizer

import (
	"context"
	"io"
	"net"
	"path/filepath"

	"mezzo/containerizer/daemon"
	"mezzo/containerizer/logger"
	"mezzo/containerizer/shim"
	"mezzo/internal/tenantfs/files"
)

// Stream connects a container's stdin, stdout and stderr to one client, which speaks the protocol of package taskstream. The container
// then waits while the client does not read. Its output still reaches the sandbox.
type Stream struct {
	Name  string // for DialStream; unique on this agent
	Input bool   // the client sends stdin
}

// streamsDir returns the directory with the sockets of the streams.
func (c *Config) streamsDir() string { return filepath.Join(daemon.RunDir, "streams", c.hash()) }

// newStream returns what the shim must know about the stream of s, or nil if s has none.
func (c *Containerizer) newStream(s *Spec) (*shim.Stream, error) {
	if s.Stream == nil {
		return nil, nil
	}
	stream, err := c.streams.New(s.Principal, s.Stream.Name, s.Stream.Input)
	if err == nil && s.PopulateSandbox != nil {
		stream.Preface = downloadReport(s.Sandbox)
	}
	return stream, err
}

// downloadReport returns the beginning of what Spec.PopulateSandbox has written to the log, or nil if that can't be read.
func downloadReport(sandbox string) []byte {
	const maxBytes = 16 << 10
	f, err := files.Open(files.Place{Root: sandbox, Rel: logger.Stderr})
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, maxBytes)) // a part is better than nothing
	return text
}

// DialStream connects to the stream of a container that has started. That still works after the container was destroyed, until the
// client has closed the stream or has been silent for taskstream.Patience.
//
// Errors: errs.NotFound.
func (c *Containerizer) DialStream(_ context.Context, name string) (net.Conn, error) {
	return c.streams.Dial(name)
}
