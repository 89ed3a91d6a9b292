// Package intake reads and decodes API calls within a fixed amount of memory. If many large calls
// arrive at once, some wait or are refused, and small ones go on.
package intake

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"mezzo/api/bounds"
	"mezzo/api/codec"
	"mezzo/api/mesosjson"
	"mezzo/internal/errs"
)

const (
	// smallBody is the size up to which a body is always read.
	smallBody = 64 << 10
	// smallCall is the memory up to which a call is decoded without waiting.
	smallCall = 256 << 10
	// elementBytes is about the memory of a decoded message beside its texts.
	elementBytes = 128
)

// Intake limits the memory for the calls of one server. It is safe for concurrent use.
type Intake struct {
	room    int64               // bytes for the bodies that are being read, and as many for decoded calls
	reading atomic.Int64        // bytes of the bodies that are being read
	decoded *semaphore.Weighted // the room for decoded calls
}

// New returns an Intake with room bytes for the bodies that are being read, and as many for decoded calls.
func New(room int64) *Intake { return &Intake{room: room, decoded: semaphore.NewWeighted(room)} }

// Account counts the memory of one client's large calls. It must be safe for concurrent use.
type Account interface {
	// Take adds n bytes. own is what the same call took before. An error refuses the call.
	Take(own, n int64) error
	// Return removes n bytes.
	Return(n int64)
}

// Call is a call that was read. The caller calls Decode, and Done when it no longer uses the message.
type Call struct {
	Body     []byte
	from     *Intake
	acquired int64     // bytes that the call has acquired from from.decoded
	account  Account   // the client's account; may be nil
	taken    int64     // bytes that the call has taken from account
	once     sync.Once // makes a second call of Done harmless
}

// Read reads a body. The caller limits the size of each one. account counts the memory of a
// large call until Done; it may be nil.
//
// Errors: errs.Exhausted if the body is large and too many others are being read; errors of body and
// account.
func (i *Intake) Read(body io.Reader, account Account) (*Call, error) {
	c := &Call{from: i, account: account}
	counted := &reader{call: c, body: body}
	b, err := io.ReadAll(counted)
	i.reading.Add(-counted.n)
	if err != nil {
		c.Done()
		return nil, err
	}
	c.Body = b
	return c, nil
}

// take adds n bytes to the client's account.
func (c *Call) take(n int64) error {
	if c.account == nil {
		return nil
	}
	err := c.account.Take(c.taken, n)
	if err == nil {
		c.taken += n
	}
	return err
}

// reader counts the bytes that it reads, and stops large bodies when there is no room.
type reader struct {
	call *Call
	body io.Reader
	n    int64 // bytes that were read
}

func (r *reader) Read(b []byte) (int, error) {
	n, err := r.body.Read(b)
	r.n += int64(n)
	i := r.call.from
	if all := i.reading.Add(int64(n)); all > i.room && r.n > smallBody {
		return n, fmt.Errorf("too many large calls are being read, try again: %w", errs.Exhausted)
	}
	if r.n > smallBody {
		if refused := r.call.take(r.n - r.call.taken); refused != nil {
			return n, refused
		}
	}
	return n, err
}

// Decode decodes the body into m. If the call is large, it waits until there is room for the
// message. Done releases the room.
//
// Errors: errs.Invalid if the body is malformed or has too many elements; errs.Unavailable if ctx
// ends first; errors of the account.
func (c *Call) Decode(ctx context.Context, in codec.Codec, m proto.Message) error {
	most, elements := bounds.Call.Elements, 0
	switch {
	case len(c.Body) <= smallCall/elementBytes: // an element takes two bytes at least
	case in == codec.JSON:
		elements = min(most, bytes.Count(c.Body, []byte("{"))+bytes.Count(c.Body, []byte(",")))
	default:
		if elements = codec.Elements(c.Body, m, most); elements > most {
			return fmt.Errorf("%s: more than the %d messages and strings allowed in it: %w", bounds.Call.What, most, errs.Invalid)
		}
	}
	needs := min(int64(len(c.Body)+elements*elementBytes), c.from.room)
	if needs > smallCall {
		if err := c.take(needs); err != nil {
			return err
		}
		if err := c.from.decoded.Acquire(ctx, needs); err != nil {
			return fmt.Errorf("the call waited for other large ones: %w: %w", err, errs.Unavailable)
		}
		c.acquired = needs
	}
	if in == codec.JSON {
		return mesosjson.UnmarshalBounded(c.Body, m, most)
	}
	return in.Unmarshal(c.Body, m)
}

// Done releases the room of the decoded message. The caller must not use the message any more. Done
// may be called again.
func (c *Call) Done() {
	c.once.Do(func() {
		if c.acquired > 0 {
			c.from.decoded.Release(c.acquired)
		}
		if c.taken > 0 {
			c.account.Return(c.taken)
		}
	})
}
