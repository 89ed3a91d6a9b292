package fetch

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"syscall"

	"mezzo/api/errs"
)

// A worker answers on its stdout, with messages that consist of a kind (1 byte), the length of the body
// (4 bytes, big endian) and the body.
const (
	contentMessage  byte = iota // the next bytes of a download into the cache
	rewindMessage               // that download starts over
	progressMessage             // a reading of the worker's meter, as JSON
	retryMessage                // why the worker repeats a download, as text
	resultMessage               // a result, as JSON; it is the last message
)

const (
	headerBytes  = 5
	maxBodyBytes = 128 << 10
	maxErrorText = 8 << 10 // in bytes; JSON may need six for each
)

// messageWriter sends a worker's messages. It is safe for concurrent use.
type messageWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (w *messageWriter) send(kind byte, body []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, err := w.to.Write(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(body)))); err != nil {
		return err
	}
	_, err := w.to.Write(body)
	return err
}

// messageReader reads a worker's messages with a fixed amount of memory.
type messageReader struct {
	from *bufio.Reader
	body []byte
}

func newMessageReader(from io.Reader) *messageReader {
	return &messageReader{from: bufio.NewReader(from), body: make([]byte, maxBodyBytes)}
}

// next returns the next message. Its body is valid until the next call.
func (r *messageReader) next() (kind byte, body []byte, err error) {
	var header [headerBytes]byte
	if _, err := io.ReadFull(r.from, header[:]); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(header[1:])
	if size > maxBodyBytes {
		return 0, nil, errors.New("the message is too long")
	}
	_, err = io.ReadFull(r.from, r.body[:size])
	return header[0], r.body[:size], err
}

// cacheTarget is the target of a download into the cache. It sends the content to the agent.
type cacheTarget struct{ *messageWriter }

func (t cacheTarget) Write(p []byte) (int, error) { return len(p), t.send(contentMessage, p) }

// Seek and Truncate support only what rewind needs.
func (t cacheTarget) Seek(int64, int) (int64, error) { return 0, nil }
func (t cacheTarget) Truncate(int64) error           { return t.send(rewindMessage, nil) }

// result is the outcome of a step. An empty Text means success.
type result struct {
	Text    string
	Classes []int // indexes of the resultClasses that the error wraps
}

// resultClasses are the errors that errors.Is still finds after an error has passed from a worker to the agent.
var resultClasses = []error{
	errs.Invalid, errs.NotFound, errs.Exhausted, errs.Unavailable, errs.Unsupported, errs.Corrupt,
	errFull, syscall.ENOSPC, syscall.EDQUOT,
}

func (r *result) Error() string { return r.Text }

func (r *result) Unwrap() (classes []error) {
	for _, i := range r.Classes {
		if i >= 0 && i < len(resultClasses) {
			classes = append(classes, resultClasses[i])
		}
	}
	return classes
}

func encodeResult(err error) []byte {
	var r result
	if err != nil {
		r.Text = err.Error()
		if len(r.Text) > maxErrorText { // keep both ends, as errs.Text does
			r.Text = r.Text[:maxErrorText/2] + " … " + r.Text[len(r.Text)-maxErrorText/2:]
		}
	}
	for i, class := range resultClasses {
		if errors.Is(err, class) {
			r.Classes = append(r.Classes, i)
		}
	}
	body, _ := json.Marshal(r) // can't fail for these types
	return body
}

// decodeResult returns the error that a worker has encoded, or nil if it succeeded.
func decodeResult(body []byte) error {
	r := &result{}
	if err := json.Unmarshal(body, r); err != nil {
		return errNoResult
	}
	if r.Text == "" {
		return nil
	}
	return r
}
