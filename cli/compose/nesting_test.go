package compose

import (
	"errors"
	"strings"
	"testing"

	"mezzo/api/errs"
)

func TestDeepNestingIsRefused(t *testing.T) {
	nest := func(levels int, inner string) string {
		return strings.Repeat("[", levels) + inner + strings.Repeat("]", levels)
	}
	for _, c := range []struct {
		name, text string
		refused    bool
	}{
		{"at the limit", "x-a: " + nest(maxNesting-1, "1"), false},
		{"above it", "x-a: " + nest(maxNesting, "1"), true},
		{"through an alias", "x-a: &a " + nest(60, "1") + "\nx-b: " + nest(60, "*a"), true},
		{"in a second document", "---\nx-a: " + nest(maxNesting, "1"), true},
	} {
		file := strings.NewReader("name: p\nservices: {a: {image: a}}\n" + c.text)
		_, err := Load(t.Context(), Options{Dir: t.TempDir(), Files: []string{"-"}, Stdin: file})
		if errors.Is(err, errs.Invalid) != c.refused {
			t.Errorf("%s: got the error %v", c.name, err)
		}
	}
}
