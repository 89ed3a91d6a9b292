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

// LineWriter is an io.Writer that splits a task's output into lines, and formats each. It prints the lines of one Write together,
// because a system call for each line would cost more than all the rest. Call Flush at the end to print an unterminated last line.
type LineWriter struct {
	Format func(out, line []byte) []byte // appends the text for a line, which has no newline, to out
	Print  func(text []byte) error       // receives the text for whole lines, and must not keep it

	partialLine []byte // the last line, which has not ended yet
	text        []byte // formatted, and not printed yet
}

// JSONLines returns a writer that prints each line as a JSON object, for `mezzo logs -o json`.
// Invalid UTF-8 is replaced.
func JSONLines(stream string, w io.Writer, timestamps bool) *LineWriter {
	return &LineWriter{Print: PrintTo(w, &sync.Mutex{}), Format: func(out, line []byte) []byte {
		at := ""
		if timestamps {
			at, line = CutTime(line)
		}
		return AppendJSON(out, struct {
			Stream string `json:"stream"`
			Line   string `json:"line"`
			Time   string `json:"time,omitempty"`
		}{stream, string(line), strings.TrimPrefix(at, UnknownTime)})
	}}
}

// AppendJSON appends an object that contains only strings to out, as a line of JSON.
func AppendJSON(out []byte, object any) []byte {
	buffer := bytes.NewBuffer(out)
	e := json.NewEncoder(buffer)
	e.SetEscapeHTML(false)
	_ = e.Encode(object) // strings can always be encoded
	return buffer.Bytes()
}

// LabelledLines returns a writer that prefixes each line with label. All writers to w must share mu,
// so that their lines don't interleave.
func LabelledLines(label string, mu *sync.Mutex, w io.Writer) *LineWriter {
	return &LineWriter{Format: WithPrefix(label + " | "), Print: PrintTo(w, mu)}
}

// WithPrefix returns a LineWriter.Format that puts prefix before each line.
func WithPrefix(prefix string) func(out, line []byte) []byte {
	return func(out, line []byte) []byte { return append(append(append(out, prefix...), line...), '\n') }
}

// PrintTo returns a LineWriter.Print that writes to w while it holds mu.
func PrintTo(w io.Writer, mu *sync.Mutex) func(text []byte) error {
	return func(text []byte) error {
		mu.Lock()
		defer mu.Unlock()
		_, err := w.Write(text)
		return err
	}
}

// maxLineBytes is the size at which LineWriter prints a buffered line without waiting for its
// newline.
const maxLineBytes = 1 << 20

// printBytes is the size from which formatted text is printed without waiting for further lines.
const printBytes = 128 << 10

func (l *LineWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		line, after, whole := bytes.Cut(rest, []byte("\n"))
		rest = after
		if !whole || len(l.partialLine) > 0 {
			l.partialLine = append(l.partialLine, line...)
			line = l.partialLine
		}
		if whole || len(line) >= maxLineBytes {
			l.text = l.Format(l.text, line)
			l.partialLine = l.partialLine[:0]
		}
		if len(l.text) >= printBytes || len(rest) == 0 {
			if err := l.print(); err != nil {
				return 0, err
			}
		}
	}
	return len(p), nil
}

// Flush prints what was written after the last newline.
func (l *LineWriter) Flush() error {
	if len(l.partialLine) > 0 {
		l.text = l.Format(l.text, l.partialLine)
		l.partialLine = nil
	}
	return l.print()
}

func (l *LineWriter) print() error {
	text := l.text
	if len(text) == 0 {
		return nil
	}
	l.text = text[:0]
	return l.Print(text)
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

// TimePrefixes returns a function like TimePrefix that formats a time only once for all the lines that have arrived together.
func TimePrefixes() func(time.Time) string {
	var last time.Time
	prefix := TimePrefix(last)
	return func(at time.Time) string {
		if !at.Equal(last) {
			last, prefix = at, TimePrefix(at)
		}
		return prefix
	}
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
