// Package deadline disconnects HTTP clients that stall while sending a request or reading the
// response. The timeouts of http.Server cover the whole response, so they don't suit a server with
// streams or large responses. This package sets a new deadline for each chunk instead.
package deadline

import (
	"net/http"
	"time"
)

// Handler wraps next so that a client is disconnected if it takes longer than timeout to send its
// request, or to read one chunk of the response. If next keeps reading from the connection after it
// has started to respond, it must reset the read deadline first.
func Handler(next http.Handler, timeout time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		dw := &deadlineWriter{ResponseWriter: w, control: http.NewResponseController(w), timeout: timeout}
		// Ignore the error: only the fake writers in tests don't support deadlines.
		_ = dw.control.SetReadDeadline(time.Now().Add(timeout))
		dw.renew()
		next.ServeHTTP(dw, r)
		dw.renew() // for what net/http has still to send
	})
}

// deadlineWriter is a ResponseWriter that writes in chunks, each with its own deadline.
type deadlineWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	timeout time.Duration
}

// Unwrap lets http.ResponseController find the original writer.
func (dw *deadlineWriter) Unwrap() http.ResponseWriter { return dw.ResponseWriter }

func (dw *deadlineWriter) renew() { _ = dw.control.SetWriteDeadline(time.Now().Add(dw.timeout)) }

// FlushError renews the deadline and sends what was written. http.ResponseController calls it.
func (dw *deadlineWriter) FlushError() error {
	dw.renew()
	return dw.control.Flush()
}

const chunkBytes = 64 << 10

// Write writes b in chunks and renews the deadline before each one. An empty b is passed on too.
func (dw *deadlineWriter) Write(b []byte) (n int, err error) {
	for first := true; err == nil && (first || n < len(b)); first = false {
		dw.renew()
		var written int
		written, err = dw.ResponseWriter.Write(b[n:min(len(b), n+chunkBytes)])
		n += written
	}
	return n, err
}
