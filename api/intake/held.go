package intake

import (
	"io"
	"net/http"
	"sync"

	"google.golang.org/protobuf/proto"

	"mezzo/api/ledger"
)

const (
	// bytesPerRequest is how many bytes of a body count as one more request.
	bytesPerRequest = 8 << 10
	// StreamBytes is the part of a body that CountBody must count if its handler uses an Intake, or keeps only a buffer.
	StreamBytes = smallBodyBytes
	// smallWriteBytes is the size up to which a part of an answer is free.
	smallWriteBytes = 8 << 10
	// maxWriteCharge is the most that one part of an answer is charged, so that a large one leaves room for others.
	maxWriteCharge = 16 << 20
)

// CountBody returns a copy of r that charges an account one request for each bytesPerRequest read from its body. Bytes beyond
// the limit most are free. A read fails if the account has no room. The caller must call done when the request ends.
func CountBody(r *http.Request, requests *ledger.Shared, account string, most int64) (counted *http.Request, done func()) {
	if r.Body == nil || r.Body == http.NoBody {
		return r, func() {}
	}
	b := &countedBody{ReadCloser: r.Body, pool: requests, account: account, most: most}
	counted = r.WithContext(r.Context())
	counted.Body = b
	return counted, b.refund
}

type countedBody struct {
	io.ReadCloser
	pool    *ledger.Shared
	account string

	mu                  sync.Mutex // a read may outlast the handler
	most, read, charged int64
	ended               bool
}

func (b *countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.read += int64(n)
	if err := b.raiseTo(min(b.read, b.most) / bytesPerRequest); err != nil {
		return 0, err
	}
	return n, err
}

// raiseTo makes the body count as at least n requests. The caller holds b.mu.
func (b *countedBody) raiseTo(n int64) error {
	if n <= b.charged || b.ended {
		return nil
	}
	err := b.pool.Take(b.account, n-b.charged)
	if err == nil {
		b.charged = n
	}
	return err
}

// CountDecoded raises the charge of a body from CountBody to cover the call m, which was decoded from size bytes of that
// body. A call with many empty elements takes 50 times its size in memory, and a stream keeps its call.
func CountDecoded(body io.Reader, m proto.Message, size int) error {
	b, ok := body.(*countedBody)
	if !ok {
		return nil
	}
	n := (ledger.Footprint(m, size) - int64(size)) / (2 * bytesPerRequest)
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.raiseTo(n)
}

func (b *countedBody) refund() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.charged > 0 {
		b.pool.Add(b.account, -b.charged)
	}
	b.ended, b.charged = true, 0
}

// Count is CountDecoded for the call m from Decode, unless Decode has charged it.
func (c *Call) Count(body io.Reader, m proto.Message) error {
	if c.acquired > 0 {
		return nil
	}
	return CountDecoded(body, m, len(c.Body))
}

// Answer is a ResponseWriter that charges each large Write to an account until the client has read it. If the account has
// no room, the client gets a refusal instead of the answer, or loses its connection if the answer has begun.
type Answer struct {
	http.ResponseWriter
	Pool    *ledger.Shared // in bytes
	Account string
	Fail    func(http.ResponseWriter, error) // writes a refusal
	// Computed is called before the first Write. It may be nil.
	Computed func()

	begun   bool
	refused error
}

// WriteHeader implements http.ResponseWriter.
func (a *Answer) WriteHeader(status int) {
	a.begun = true
	a.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (a *Answer) Write(b []byte) (int, error) {
	if a.Computed != nil {
		a.Computed()
		a.Computed = nil
	}
	if a.refused != nil {
		return 0, a.refused
	}
	if n := int64(min(len(b), maxWriteCharge)); n > smallWriteBytes {
		if a.refused = a.Pool.TakeFor(a.Account, 0, n); a.refused != nil {
			a.refuse()
			return 0, a.refused
		}
		defer a.Pool.Add(a.Account, -n)
	}
	a.begun = true
	return a.ResponseWriter.Write(b)
}

func (a *Answer) refuse() {
	if a.begun {
		return
	}
	for _, name := range []string{"Content-Encoding", "Content-Length", "Content-Disposition", "Etag"} {
		a.Header().Del(name)
	}
	a.Fail(a.ResponseWriter, a.refused)
}

// End must be called after the handler. It aborts an answer that was cut, so that the client does not take it for complete.
func (a *Answer) End() {
	if a.begun && a.refused != nil {
		panic(http.ErrAbortHandler)
	}
}

// FlushError serves http.ResponseController.
func (a *Answer) FlushError() error {
	if a.refused != nil {
		return a.refused
	}
	a.begun = true
	return http.NewResponseController(a.ResponseWriter).Flush()
}

// Unwrap serves http.ResponseController.
func (a *Answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }
