package failure

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"mezzo/api/errs"
)

type missing struct{}

func (missing) Error() string { return "no such job" }

func (missing) Is(target error) bool { return target == errs.NotFound }

// TestOf checks that the outermost class decides, and that no text does.
func TestOf(t *testing.T) {
	exists := fmt.Errorf("account ann: %w", errs.Exists)
	for _, c := range []struct {
		name string
		err  error
		want Reason
	}{
		{"nil", nil, ""},
		{"only the text of a class", errors.New("job: not found"), Unknown},
		{"a class, wrapped twice", fmt.Errorf("add: %w; choose another name", exists), Exists},
		{"a class that a finer reason shares", errs.Forbidden, Forbidden},
		{"a type with Is", fmt.Errorf("wait: %w", missing{}), NotFound},
		{"a finer reason", fmt.Errorf("list: %w", NoLeader.Errorf("electing")), NoLeader},
		{"the outer of two", Conflict.Wrap(exists), Conflict},
		{"joined", errors.Join(io.EOF, exists, missing{}), Exists},
		{"a default for an error with a reason", Invalid.Default(exists), Exists},
		{"a default for an error without", Invalid.Default(io.EOF), Invalid},
		{"a default for nil", Invalid.Default(nil), ""},
	} {
		if got := Of(c.err); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// TestWrap checks that a reason keeps the text and the chain of its error, and adds its class.
func TestWrap(t *testing.T) {
	err := NoLeader.Errorf("read: %w", io.EOF)
	if err.Error() != "read: EOF" || !errors.Is(err, io.EOF) {
		t.Errorf("got %q, which should read like its cause and wrap it", err)
	}
	if !errors.Is(err, errs.Unavailable) || errors.Is(err, errs.Invalid) {
		t.Errorf("%q should have exactly the class errs.Unavailable", Of(err))
	}
	if err := Exhausted.Wrap(errs.Invalid); !errors.Is(err, errs.Invalid) || errors.Is(err, errs.Exhausted) {
		t.Error("a reason has changed the class of an error that had one")
	}
}
