package logforward

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"mezzo/agent/sandbox/tasklog"
	"mezzo/api/readable"
)

// A message follows RFC 5424, and ends with a newline:
//
//	<14>1 2026-01-31T08:00:00.000Z h1 mezzo - - [mezzo@32473 team="shop" project="shop" service="db" … stream="stdout"] the line
//
// No output can pose as a message of its own. It has no control characters, which would end a message, or which a collector would
// expand. And a message is shorter than the 8 KiB at which collectors split one by default.

// streams has the names of the streams, and priorities their priorities: the facility "user", with the severities "info" and "error".
var (
	streams    = [2]string{"stdout", "stderr"}
	priorities = [2]int{14, 11}
)

const (
	// maxTextBytes limits the text of a message. A longer line becomes several messages.
	maxTextBytes = 4 << 10
	// maxLabelBytes limits a label.
	maxLabelBytes = 255
	// elementID names the labels in a message. It has the enterprise number that RFC 5612 reserves for examples.
	elementID = "mezzo@32473"
)

// Labels say whose output a message is. Empty ones are left out.
type Labels struct {
	Team      string `json:"team,omitempty"`
	Principal string `json:"principal,omitempty"`
	Project   string `json:"project,omitempty"`
	Service   string `json:"service,omitempty"`
	Replica   string `json:"replica,omitempty"`
	Framework string `json:"framework,omitempty"`
	Task      string `json:"task,omitempty"` // the ID of the task, or of the executor
}

// harmless replaces all characters in a label or host name that have a meaning in a message, or in a path that is made of it.
func harmless(text string) string {
	if text == "." || text == ".." {
		return "_"
	}
	return strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' || strings.ContainsRune(`"\[]=/`, r) {
			return '_'
		}
		return r
	}, readable.Cut(text, maxLabelBytes))
}

// writer turns some output of one container into messages.
type writer struct {
	place                // after the last piece
	out    *bufio.Writer // keeps the first error for Flush
	bytes  int           // of the messages so far
	host   string
	labels Labels
	header string    // what follows the time, up to the stream; empty before the first message
	at     time.Time // of the current line
	now    time.Time // stands for an unknown time
}

func newWriter(out *bufio.Writer, host string, l Labels, from place, now time.Time) *writer {
	return &writer{place: from, out: out, host: host, labels: l, now: now, at: now}
}

// add writes a message for each line that a piece completes.
func (w *writer) add(p tasklog.Piece) {
	stream := slices.Index(streams[:], p.Stream)
	w.at = w.now
	if p.Skipped || p.Overtaken {
		w.finish()
		w.gap(stream, "rotation was faster than the collector")
	}
	number := 0
	for line := range bytes.Lines(p.Data) {
		for ; len(p.Times) > 0 && p.Times[0].Line <= number; p.Times = p.Times[1:] {
			w.at = time.UnixMilli(p.Times[0].UnixMillis)
			if p.Times[0].UnixMillis <= 0 || w.at.After(w.now.Add(time.Minute)) { // a task can change the file with the times
				w.at = w.now
			}
		}
		number++
		text, isWhole := bytes.CutSuffix(slices.Concat(w.Rest[stream], line), []byte("\n"))
		w.Rest[stream] = nil
		if isWhole || len(text) >= maxTextBytes {
			w.line(stream, bytes.TrimSuffix(text, []byte("\r")))
		} else {
			w.Rest[stream] = text
		}
	}
}

// gap writes a message that stands for missing output.
func (w *writer) gap(stream int, why string) {
	w.message(stream, ` gap="true"`, []byte("mezzo: output may be missing here, because "+why))
}

// finish writes the lines that lack their newline.
func (w *writer) finish() {
	for stream, text := range w.Rest {
		if len(text) > 0 {
			w.line(stream, text)
		}
	}
	w.Rest = [2][]byte{}
}

// line writes the messages of one line. It writes a control character as syslog daemons do, such as #011 for a tab.
func (w *writer) line(stream int, line []byte) {
	var text []byte
	for _, r := range string(line) { // invalid UTF-8 is replaced
		if len(text) > maxTextBytes-utf8.UTFMax {
			w.message(stream, "", text)
			text = text[:0]
		}
		if unicode.IsControl(r) { // also those from U+0080 on, which some terminals obey
			text = fmt.Appendf(text, "#%03o", r)
		} else {
			text = utf8.AppendRune(text, r)
		}
	}
	w.message(stream, "", text)
}

// message writes one message. more has further labels.
func (w *writer) message(stream int, more string, text []byte) {
	if w.header == "" {
		l := w.labels
		w.header = cmp.Or(harmless(w.host), "-") + " mezzo - - [" + elementID
		for _, label := range [][2]string{
			{"team", l.Team}, {"project", l.Project}, {"service", l.Service}, {"replica", l.Replica},
			{"principal", l.Principal}, {"framework", l.Framework}, {"task", l.Task},
		} {
			if label[1] != "" {
				w.header += " " + label[0] + `="` + harmless(label[1]) + `"`
			}
		}
	}
	_, _ = fmt.Fprintf(w.out, "<%d>1 %s %s stream=%q%s] %s\n",
		priorities[stream], w.at.UTC().Format("2006-01-02T15:04:05.000Z"), w.header, streams[stream], more, text)
	const frameBytes = 48                             // the priority, the time and the stream
	w.bytes += frameBytes + len(w.header) + len(text) // also after an error, so that the turn ends
}
