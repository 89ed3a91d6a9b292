package trace

import (
	"bytes"
	"log/slog"
	"testing"
)

// TestLog checks that Log writes a line's level and attributes, and drops lines below the logger's
// level.
func TestLog(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{} // omit the timestamp
			}
			return a
		},
	}))
	for _, l := range []Line{
		{Debug, "task moved", nil}, // below the handler's default level, Info
		{Info, "registered", []Attr{{"agent_id", "a1"}, {"master", "m 1"}}},
		{Warn, "event out of turn", nil},
	} {
		l.Log(t.Context(), log)
	}
	const want = `level=INFO msg=registered agent_id=a1 master="m 1"
level=WARN msg="event out of turn"
`
	if out.String() != want {
		t.Errorf("log has\n%swant\n%s", out.String(), want)
	}
}
