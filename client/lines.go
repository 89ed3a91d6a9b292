package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"time"
)

// readLines opens a stream that has JSON on each line, and calls handle for each. r.MaxBytes limits a line. The stream
// counts as broken if no line comes for maxSilence.
//
// Errors, never nil: that of handle; those of Open; the cause of ctx; io.ErrUnexpectedEOF if the stream breaks.
func readLines[T any](ctx context.Context, c *Client, r Request, maxSilence time.Duration, handle func(T) error) error {
	streaming, cancel := context.WithCancel(ctx)
	defer cancel()
	resp, err := c.Open(streaming, r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	silence := time.AfterFunc(maxSilence, cancel)
	defer silence.Stop()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, int(r.MaxBytes))
	for lines.Scan() {
		silence.Stop() // the time that handle takes is not the master's silence
		var line T
		if json.Unmarshal(lines.Bytes(), &line) != nil { // the stream broke within a line
			break
		}
		if err := handle(line); err != nil {
			return err
		}
		silence.Reset(maxSilence)
	}
	c.http.CloseIdleConnections() // the leader may be frozen
	return cmp.Or(context.Cause(ctx), io.ErrUnexpectedEOF)
}
