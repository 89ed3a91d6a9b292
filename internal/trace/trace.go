// Package trace represents log lines as values. A core (a package without I/O, see docs/architecture.md)
// can't use a logger, so it emits a Line, and the shell around it calls Line.Log.
package trace

import (
	"context"
	"log/slog"
	"time"
)

// Line is one line for the log.
type Line struct {
	Level   Level
	Message string
	Attrs   []Attr
}

// Level is the severity of a Line.
type Level int

// Levels of a Line.
const (
	Debug Level = iota
	Info
	Warn
)

// Attr is a key-value pair.
type Attr [2]string

var levels = map[Level]slog.Level{Debug: slog.LevelDebug, Info: slog.LevelInfo, Warn: slog.LevelWarn}

// Log writes l to log.
func (l Line) Log(ctx context.Context, log *slog.Logger) {
	if !log.Enabled(ctx, levels[l.Level]) {
		return
	}
	r := slog.NewRecord(time.Now(), levels[l.Level], l.Message, 0) // no source position: it would always be this line
	for _, a := range l.Attrs {
		r.AddAttrs(slog.String(a[0], a[1]))
	}
	_ = log.Handler().Handle(ctx, r) // slog.Logger ignores this error too
}
