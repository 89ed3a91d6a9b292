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

// LastLines returns the last n lines of text, like `tail -n`.
func LastLines(text string, n int) string {
	start := len(text)
	for ; n > 0 && start > 0; n-- {
		start = strings.LastIndexByte(text[:start-1], '\n') + 1
	}
	return text[start:]
}

// TimePrefix returns the text that `mezzo logs -t` puts before a line. A zero time is unknown.
func TimePrefix(at time.Time) string {
	if at.IsZero() {
		return UnknownTime + " "
	}
	return at.UTC().Format(TimeLayout) + " "
}

// CutTime separates the time that TimePrefix has put before a line. at is empty if the line has none.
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
