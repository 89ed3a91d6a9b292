package sandbox

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"mezzo/api/mezzo/web"
)

// maxEventBytes limits the JSON of one event, and also the output that follows it. An agent sends less than 800 KiB.
const maxEventBytes = 1 << 20

// errNoLog means that an answer is not in the format of a log. Any other error of an eventReader is one of the connection.
var errNoLog = errors.New("has sent no log")

// eventReader reads the body of an answer to web.LogPath.
type eventReader struct {
	in     *bufio.Reader
	buffer []byte // has the JSON of an event, and then its output
}

// next returns the next event, with its output in Data, which is valid until the next call. It returns no part of an event.
//
// Errors: errNoLog; those of the body, also io.EOF.
func (r *eventReader) next() (*web.LogEvent, error) {
	r.buffer = r.buffer[:0]
	for more := true; more; {
		part, err := r.in.ReadSlice('\n')
		if more = errors.Is(err, bufio.ErrBufferFull); err != nil && !more {
			return nil, err
		}
		if r.buffer = append(r.buffer, part...); len(r.buffer) > maxEventBytes {
			return nil, fmt.Errorf("%w: an event has more than %d bytes", errNoLog, maxEventBytes)
		}
	}
	var e web.LogEvent
	if err := json.Unmarshal(r.buffer, &e); err != nil {
		return nil, fmt.Errorf("%w: %w", errNoLog, err)
	}
	switch {
	case e.Length == 0:
		return &e, nil
	case e.Length < 0 || e.Length > maxEventBytes:
		return nil, fmt.Errorf("%w: an event announces %d bytes", errNoLog, e.Length)
	}
	r.buffer = slices.Grow(r.buffer[:0], e.Length)
	e.Data = r.buffer[:e.Length]
	if _, err := io.ReadFull(r.in, e.Data); err != nil {
		return nil, err
	}
	return &e, nil
}
