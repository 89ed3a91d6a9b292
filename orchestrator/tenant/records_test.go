package tenant

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"mezzo/api/errs"
	"mezzo/replog/state"
)

// TestUnreadableRecords checks that a tenant reports each kind of damaged record by its name, and that only an event lets it go on.
func TestUnreadableRecords(t *testing.T) {
	team := hashOf("shop") + "/"
	for _, c := range []struct {
		prefix, key, value string
		want               error
	}{
		{secretPrefix, "password", "{", errs.Corrupt},
		{corePrefix, "volume/db", "{", errs.Corrupt},
		{corePrefix, "volume/db", `{"format":2}`, errs.Corrupt},
		{corePrefix, "volume/db", `{}`, errs.Corrupt},
		{eventPrefix, "0001", "{", nil},
	} {
		set, name := newTestSet(t.Context(), nil), c.prefix+team+c.key
		set.deps.Stored = func(prefix string) []state.Variable {
			if !strings.HasPrefix(name, prefix) {
				return nil
			}
			return []state.Variable{state.Restore(name, 1, []byte(c.value))}
		}
		var report bytes.Buffer
		one := newTenant(set, "shop")
		one.log = slog.New(slog.NewTextHandler(&report, nil))
		err := one.load()
		if err != nil {
			report.WriteString(err.Error())
		}
		if !errors.Is(err, c.want) || !strings.Contains(report.String(), c.key) {
			t.Errorf("%+v: got %v and the report %q", c, err, &report)
		}
	}
}
