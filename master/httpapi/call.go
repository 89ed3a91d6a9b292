package httpapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/limits/intake"
	"mezzo/api/mesos/codec"
	"mezzo/api/mezzo/refusal"
	"mezzo/internal/httpserve"
)

const (
	// maxLegacyBodyBytes bounds the bodies of requests to paths other than /api/v1.
	maxLegacyBodyBytes = 4 << 20
	// maxLegacyElements bounds the objects and fields in such a body, each of which takes some 100 bytes when it is decoded.
	maxLegacyElements = 200_000
	// maxInFlightCallBytes limits the total size of the bodies of all calls in progress. Their
	// decoded messages may use the same amount of memory again.
	maxInFlightCallBytes = 512 << 20
)

// Fail writes an error response for err, with the HTTP status of err's class.
func Fail(w http.ResponseWriter, err error) {
	httpserve.Explain(w, err)
	if isOwnLimit(err) {
		w.Header().Set("Retry-After", "1")
		httpserve.Refuse(w, http.StatusTooManyRequests, "%s", errs.Text(err))
		return
	}
	dialect := refusal.MesosMaster
	if httpserve.IsOwn(w) {
		dialect = refusal.Own
	}
	httpserve.Refuse(w, httpserve.Status(dialect, err), "%s", errs.Text(err))
}

// callReader reads the calls of both v1 APIs, within the limits on their memory and rate.
type callReader struct {
	log         *slog.Logger   // gets diagnostics
	limiter     *limiter       // bounds what each account uses
	intake      *intake.Intake // bounds the memory of calls under way
	subscribers sync.Map       // core.StreamID → subscriber, while the stream is open
}

// decode reads the body of a scheduler or operator API request into the given message. It checks the
// request in the same order as Mesos: method, presence of Content-Type, its value, body. The
// optional throttle function runs between reading and decoding the body. It may delay the call, or
// reject it by writing a response and returning false.
//
// The result holds the call's part of the memory budget. Release that with Done once the message is
// no longer in use. On failure, decode writes the error response and returns nil.
func (h *callReader) decode(
	w http.ResponseWriter, r *http.Request, call proto.Message, throttle func(http.ResponseWriter, *http.Request) bool,
) *intake.Call {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting POST, not %s", r.Method)
		return nil
	}
	header := r.Header.Get("Content-Type")
	if header == "" {
		httpserve.Refuse(w, http.StatusBadRequest, "the request needs a Content-Type header: %s or %s",
			codec.JSON.ContentType(), codec.Protobuf.ContentType())
		return nil
	}
	in, ok := codec.ForContentType(header)
	if !ok {
		httpserve.Refuse(w, http.StatusUnsupportedMediaType, "expecting Content-Type %s or %s",
			codec.JSON.ContentType(), codec.Protobuf.ContentType())
		return nil
	}
	// Charge the body's memory to the account as well as to the master's total.
	c, err := h.intake.Read(http.MaxBytesReader(w, r.Body, int64(bounds.Call.Bytes)), callMemory{h.limiter.callMemory, h.accountOf(r)})
	if err != nil {
		failRead(w, err)
		return nil
	}
	if throttle != nil && !throttle(w, r) {
		c.Done()
		return nil
	}
	if err = h.decodeInTurn(r.Context(), c, in, call); err == nil {
		err = c.Count(r.Body, call)
	}
	if err != nil {
		c.Done()
		Fail(w, err)
		return nil
	}
	return c
}

// decodeInTurn decodes a call. An account decodes few large ones at a time, so that it can't take all CPUs.
func (h *callReader) decodeInTurn(ctx context.Context, c *intake.Call, in codec.Codec, call proto.Message) error {
	const smallBytes = 4 << 10
	if len(c.Body) > smallBytes {
		leave, err := h.limiter.enter(ctx, h.limiter.decoders)
		if err != nil {
			return err
		}
		defer leave()
	}
	return c.Decode(ctx, in, call)
}

// failRead answers a request whose body could not be read.
func failRead(w http.ResponseWriter, err error) {
	var tooLong *http.MaxBytesError
	switch {
	case errors.As(err, &tooLong):
		httpserve.Refuse(w, http.StatusRequestEntityTooLarge, "call has more than %d bytes", tooLong.Limit)
	case errors.Is(err, errs.Exhausted):
		Fail(w, err)
	default:
		httpserve.Refuse(w, http.StatusBadRequest, "read call: %v", err)
	}
}

// readBody reads a request body of at most maxLegacyBodyBytes. On failure it writes the error response and
// returns false.
func readBody(w http.ResponseWriter, r *http.Request) ([]byte, bool) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxLegacyBodyBytes))
	if err != nil {
		failRead(w, err)
		return nil, false
	}
	if bytes.Count(body, []byte("{"))+bytes.Count(body, []byte(",")) > maxLegacyElements {
		httpserve.Refuse(w, http.StatusBadRequest, "the request has more than %d elements; send it to /api/v1", maxLegacyElements)
		return nil, false
	}
	return body, true
}

// negotiate selects the codec for the response from the Accept header. If no codec is acceptable, it
// responds with 406 and returns false.
func negotiate(w http.ResponseWriter, r *http.Request) (codec.Codec, bool) {
	out, ok := codec.Negotiate(strings.Join(r.Header.Values("Accept"), ","))
	if !ok {
		httpserve.Refuse(w, http.StatusNotAcceptable, "expecting Accept to allow %s or %s",
			codec.JSON.ContentType(), codec.Protobuf.ContentType())
	}
	return out, ok
}
