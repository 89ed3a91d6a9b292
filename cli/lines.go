package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
)

// lineWriter is an io.Writer that splits a task's output into lines and calls print for each. Call
// flush at the end to print an unterminated last line.
type lineWriter struct {
	print       func(line []byte) error // receives each line without its newline
	partialLine []byte                  // the last line, which has not ended yet
}

// jsonLines returns a writer that prints each line as a JSON object, for `mezzo logs -o json`.
// Invalid UTF-8 is replaced.
func jsonLines(stream string, w io.Writer, timestamps bool) *lineWriter {
	return &lineWriter{print: func(line []byte) error {
		at := ""
		if timestamps {
			at, line = cutTime(line)
		}
		e := json.NewEncoder(w)
		e.SetEscapeHTML(false)
		return e.Encode(struct {
			Stream string `json:"stream"`
			Line   string `json:"line"`
			Time   string `json:"time,omitempty"`
		}{stream, string(line), strings.TrimPrefix(at, unknownTime)})
	}}
}

// plainLines returns a writer that prints each line as it is.
func plainLines(w io.Writer) *lineWriter {
	return &lineWriter{print: func(line []byte) error {
		_, err := fmt.Fprintf(w, "%s\n", line)
		return err
	}}
}

// labelledLines returns a writer that prefixes each line with label. All writers to w must share mu,
// so that their lines don't interleave.
func labelledLines(label string, mu *sync.Mutex, w io.Writer) *lineWriter {
	return &lineWriter{print: func(line []byte) error {
		mu.Lock()
		defer mu.Unlock()
		_, err := fmt.Fprintf(w, "%s | %s\n", label, line)
		return err
	}}
}

// maxLineBytes is the size at which lineWriter prints a buffered line without waiting for its
// newline.
const maxLineBytes = 1 << 20

func (l *lineWriter) Write(p []byte) (int, error) {
	l.partialLine = append(l.partialLine, p...)
	for {
		line, rest, whole := bytes.Cut(l.partialLine, []byte("\n"))
		if !whole && len(line) < maxLineBytes {
			return len(p), nil
		}
		if err := l.print(line); err != nil {
			return 0, err
		}
		l.partialLine = rest
	}
}

// flush prints what was written after the last newline.
func (l *lineWriter) flush() error {
	if len(l.partialLine) == 0 {
		return nil
	}
	line := l.partialLine
	l.partialLine = nil
	return l.print(line)
}

// lastLines is an io.Writer that works like `tail -n`. It buffers the last maxLines lines until
// release writes them to w. After that, it passes writes straight through, as --follow requires.
type lastLines struct {
	w           io.Writer
	maxLines    int    // number of lines to keep
	passThrough bool   // writes go straight to w; set by release, or from the start for no limit
	buffer      []byte // the last lines, and what was written since the last trim
	trimmedLen  int    // length of buffer after the last trim
}

func (l *lastLines) Write(p []byte) (int, error) {
	if l.passThrough {
		return l.w.Write(p)
	}
	l.buffer = append(l.buffer, p...)
	// Trim only after the buffer has doubled, to amortize the cost of copying.
	if len(l.buffer) > 2*l.trimmedLen+maxLineBytes {
		l.trim()
	}
	return len(p), nil
}

// trim removes all but the last lines from the buffer.
func (l *lastLines) trim() {
	// Move cut back to the newline before the first line to keep, or to -1 to keep everything.
	cut := len(l.buffer)
	if cut > 0 && l.buffer[cut-1] == '\n' {
		cut-- // a trailing newline does not start another line
	}
	for range l.maxLines {
		cut = bytes.LastIndexByte(l.buffer[:max(cut, 0)], '\n')
		if cut < 0 {
			break
		}
	}
	if l.maxLines == 0 {
		cut = len(l.buffer) - 1 // keep nothing, not even an unterminated line
	}
	l.buffer = append([]byte{}, l.buffer[cut+1:]...)
	l.trimmedLen = len(l.buffer)
}

// release writes the buffered lines to w and stops buffering.
func (l *lastLines) release() error {
	if l.passThrough {
		return nil
	}
	l.trim()
	l.passThrough = true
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
