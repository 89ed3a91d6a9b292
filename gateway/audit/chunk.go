package audit

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/audit"
)

// chunk is one variable in the log, with entries of one share. It never changes. Its value is its header as one line of JSON,
// and then one line of JSON for each entry. If the chunk is packed, those lines are compressed with DEFLATE.
type chunk struct {
	header
	name string
	body []byte
	size int // of the value
}

type header struct {
	api.Share
	// Count is 0 in a share's tombstone, which stands for its removed entries. Newest is then the time of the last of those.
	Count  int       `json:"count"`
	Oldest time.Time `json:"oldest,omitzero"`
	Newest time.Time `json:"newest"`
	Packed bool      `json:"packed,omitempty"`
}

// cost returns what a chunk counts against the limits, in bytes. It includes the memory that the log needs for a variable, and a
// charge for each entry, which bounds the time of a search through entries that compress well.
func (c *chunk) cost() int {
	const perVariable, perEntry = 250, 32
	return c.size + perVariable + perEntry*c.Count
}

// encode sets the size of c, and returns its value.
func (c *chunk) encode() []byte {
	value, _ := json.Marshal(c.header) // a time that JSON can't hold is refused on arrival
	value = append(append(value, '\n'), c.body...)
	c.size = len(value)
	c.body = value[len(value)-len(c.body):] // shares the log's memory
	return value
}

// decodeChunk reads the header of a variable.
//
// Errors: errs.Corrupt.
func decodeChunk(name string, value []byte) (*chunk, error) {
	line, body, _ := bytes.Cut(value, []byte("\n"))
	c := &chunk{name: name, body: body, size: len(value)}
	if err := json.Unmarshal(line, &c.header); err != nil {
		return nil, fmt.Errorf("read the audit entries in %s: %w: %w", name, err, errs.Corrupt)
	}
	return c, nil
}

// add appends an entry to a new chunk that is not packed.
func (c *chunk) add(e api.Entry) {
	line, _ := json.Marshal(e) // as in encode
	c.body = append(append(c.body, line...), '\n')
	c.include(header{Count: 1, Oldest: e.Time, Newest: e.Time})
}

// include widens h by the entries that other describes.
func (h *header) include(other header) {
	if h.Count == 0 || other.Oldest.Before(h.Oldest) {
		h.Oldest = other.Oldest
	}
	if other.Newest.After(h.Newest) {
		h.Newest = other.Newest
	}
	h.Count += other.Count
}

// pack returns one packed chunk with the entries of some that are not packed.
func pack(loose []*chunk) *chunk {
	packed := &chunk{header: header{Share: loose[0].Share, Packed: true}}
	var body bytes.Buffer
	w, _ := flate.NewWriter(&body, flate.DefaultCompression) // the level is valid
	for _, c := range loose {
		_, _ = w.Write(c.body) // a buffer takes all
		packed.include(c.header)
	}
	_ = w.Close()
	packed.body = body.Bytes()
	return packed
}

// lines returns the entries of c, as lines of JSON.
//
// Errors: errs.Corrupt.
func (c *chunk) lines() ([]byte, error) {
	if !c.Packed {
		return c.body, nil
	}
	text, err := io.ReadAll(flate.NewReader(bytes.NewReader(c.body)))
	if err != nil {
		return nil, fmt.Errorf("read the audit entries in %s: %w: %w", c.name, err, errs.Corrupt)
	}
	return text, nil
}
