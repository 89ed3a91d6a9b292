package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"sync"
)

// lines is a writer that calls print for each line written to it.
type lines struct {
	print func(line []byte) error // receives each line without its newline
	rest  []byte                  // the last line, which has not ended yet
}

// jsonLines prints each line as a JSON object. Bytes that are not UTF-8 are replaced.
func jsonLines(stream string, w io.Writer) *lines {
	return &lines{print: func(line []byte) error {
		e := json.NewEncoder(w)
		e.SetEscapeHTML(false)
		return e.Encode(struct {
			Stream string `json:"stream"`
			Line   string `json:"line"`
		}{stream, string(line)})
	}}
}

// labelledLines prints each line after a label. mu is shared by all writers to w, so that
// lines don't mix.
func labelledLines(label string, mu *sync.Mutex, w io.Writer) *lines {
	return &lines{print: func(line []byte) error {
		mu.Lock()
		defer mu.Unlock()
		_, err := fmt.Fprintf(w, "%s | %s\n", label, line)
		return err
	}}
}

// maxLineBytes is the longest line. Longer ones are split.
const maxLineBytes = 1 << 20

func (l *lines) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	for {
		line, rest, whole := bytes.Cut(l.rest, []byte("\n"))
		if !whole && len(line) < maxLineBytes {
			return len(p), nil
		}
		if err := l.print(line); err != nil {
			return 0, err
		}
		l.rest = rest
	}
}

// flush prints what was written after the last newline.
func (l *lines) flush() error {
	if len(l.rest) == 0 {
		return nil
	}
	line := l.rest
	l.rest = nil
	return l.print(line)
}

// lastLines buffers what is written to it and keeps only the last lines. release writes
// these to w; after that, everything goes to w at once.
type lastLines struct {
	w       io.Writer
	most    int    // number of lines to keep
	through bool   // everything goes to w
	buffer  []byte // the last lines, and what was written since the last cut
	counted int    // length of buffer after the last cut
}

func (l *lastLines) Write(p []byte) (int, error) {
	if l.through {
		return l.w.Write(p)
	}
	l.buffer = append(l.buffer, p...)
	if len(l.buffer) > 2*l.counted+maxLineBytes {
		l.cut()
	}
	return len(p), nil
}

// cut removes all but the last lines from the buffer.
func (l *lastLines) cut() {
	at := len(l.buffer)
	if at > 0 && l.buffer[at-1] == '\n' {
		at-- // it ends the last line
	}
	for range l.most {
		if at = bytes.LastIndexByte(l.buffer[:max(at, 0)], '\n'); at < 0 {
			break
		}
	}
	if l.most == 0 {
		at = len(l.buffer) - 1
	}
	l.buffer = append([]byte{}, l.buffer[at+1:]...)
	l.counted = len(l.buffer)
}

// release writes the last lines.
func (l *lastLines) release() error {
	if l.through {
		return nil
	}
	l.cut()
	l.through = true
	_, err := l.w.Write(l.buffer)
	l.buffer = nil
	return err
}

// writeAll writes the last lines of text.
func (l *lastLines) writeAll(text []byte) error {
	if _, err := l.Write(text); err != nil {
		return err
	}
	return l.release()
}
