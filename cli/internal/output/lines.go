package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

// LineWriter is an io.Writer that splits a task's output into lines and calls print for each. Call
// Flush at the end to print an unterminated last line.
type LineWriter struct {
	Print       func(line []byte) error // receives each line without its newline
	partialLine []byte                  // the last line, which has not ended yet
}

// JSONLines returns a writer that prints each line as a JSON object, for `mezzo logs -o json`.
// Invalid UTF-8 is replaced.
func JSONLines(stream string, w io.Writer, timestamps bool) *LineWriter {
	return &LineWriter{Print: func(line []byte) error {
		at := ""
		if timestamps {
			at, line = CutTime(line)
		}
		e := json.NewEncoder(w)
		e.SetEscapeHTML(false)
		return e.Encode(struct {
			Stream string `json:"stream"`
			Line   string `json:"line"`
			Time   string `json:"time,omitempty"`
		}{stream, string(line), strings.TrimPrefix(at, UnknownTime)})
	}}
}

// PlainLines returns a writer that prints each line as it is.
func PlainLines(w io.Writer) *LineWriter {
	return &LineWriter{Print: func(line []byte) error {
		_, err := fmt.Fprintf(w, "%s\n", line)
		return err
	}}
}

// LabelledLines returns a writer that prefixes each line with label. All writers to w must share mu,
// so that their lines don't interleave.
func LabelledLines(label string, mu *sync.Mutex, w io.Writer) *LineWriter {
	return &LineWriter{Print: func(line []byte) error {
		mu.Lock()
		defer mu.Unlock()
		_, err := fmt.Fprintf(w, "%s | %s\n", label, line)
		return err
	}}
}

// maxLineBytes is the size at which LineWriter prints a buffered line without waiting for its
// newline.
const maxLineBytes = 1 << 20

func (l *LineWriter) Write(p []byte) (int, error) {
	l.partialLine = append(l.partialLine, p...)
	for {
		line, rest, whole := bytes.Cut(l.partialLine, []byte("\n"))
		if !whole && len(line) < maxLineBytes {
			return len(p), nil
		}
		if err := l.Print(line); err != nil {
			return 0, err
		}
		l.partialLine = rest
	}
}

// Flush prints what was written after the last newline.
func (l *LineWriter) Flush() error {
	if len(l.partialLine) == 0 {
		return nil
	}
	line := l.partialLine
	l.partialLine = nil
	return l.Print(line)
}

// LastLines is an io.Writer that works like `tail -n`. It buffers the last MaxLines lines until
// Release writes them to Out. After that, it passes writes straight through, as --follow requires.
type LastLines struct {
	Out         io.Writer
	MaxLines    int    // number of lines to keep
	PassThrough bool   // writes go straight to Out; set by Release, or from the start for no limit
	buffer      []byte // the last lines, and what was written since the last trim
	trimmedLen  int    // length of buffer after the last trim
}

func (l *LastLines) Write(p []byte) (int, error) {
	if l.PassThrough {
		return l.Out.Write(p)
	}
	l.buffer = append(l.buffer, p...)
	// Trim only after the buffer has doubled, to amortize the cost of copying.
	if len(l.buffer) > 2*l.trimmedLen+maxLineBytes {
		l.trim()
	}
	return len(p), nil
}

// trim removes all but the last lines from the buffer.
func (l *LastLines) trim() {
	// Move cut back to the newline before the first line to keep, or to -1 to keep everything.
	cut := len(l.buffer)
	if cut > 0 && l.buffer[cut-1] == '\n' {
		cut-- // a trailing newline does not start another line
	}
	for range l.MaxLines {
		cut = bytes.LastIndexByte(l.buffer[:max(cut, 0)], '\n')
		if cut < 0 {
			break
		}
	}
	if l.MaxLines == 0 {
		cut = len(l.buffer) - 1 // keep nothing, not even an unterminated line
	}
	l.buffer = append([]byte{}, l.buffer[cut+1:]...)
	l.trimmedLen = len(l.buffer)
}

// Release writes the buffered lines to w and stops buffering.
func (l *LastLines) Release() error {
	if l.PassThrough {
		return nil
	}
	l.trim()
	l.PassThrough = true
	_, err := l.Out.Write(l.buffer)
	l.buffer = nil
	return err
}

// WriteAll writes the last lines of text.
func (l *LastLines) WriteAll(text []byte) error {
	if _, err := l.Write(text); err != nil {
		return err
	}
	return l.Release()
}

// CutTime separates the time that lineTimes has put before a line. at is empty if the line has none.
func CutTime(line []byte) (at string, rest []byte) {
	if n := len(TimeLayout); len(line) > n && line[n] == ' ' {
		if _, err := time.Parse(TimeLayout, string(line[:n])); err == nil || string(line[:n]) == UnknownTime {
			return string(line[:n]), line[n+1:]
		}
	}
	return "", line
}

// UnknownTime is printed for a line whose time is unknown. It sorts first.
var UnknownTime = fmt.Sprintf("%-*s", len(TimeLayout), "-")

// TimeLayout is how `mezzo logs -t` begins a line. It has a fixed width, so the texts sort like their times.
const TimeLayout = "2006-01-02T15:04:05.000000000Z"
