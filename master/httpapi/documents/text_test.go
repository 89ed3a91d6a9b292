package documents

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

type failingWriter struct{ error }

func (f failingWriter) Write([]byte) (int, error) { return 0, f.error }

// TestText checks that Write, Bytes and Size treat a Text as the concatenation of its pieces, and
// that Write returns the error of the underlying writer.
func TestText(t *testing.T) {
	long := strings.Repeat("x", 2*writeBufferBytes)
	for want, text := range map[string]Text{
		"":               nil,
		"one":            {[]byte("one")},
		"onetwo":         {[]byte("one"), nil, []byte("two")},
		"a" + long + "b": {[]byte("a"), []byte(long), []byte("b")},
	} {
		var out bytes.Buffer
		if err := text.Write(&out); err != nil || out.String() != want {
			t.Errorf("wrote %.50q, want %.50q; %v", out.String(), want, err)
		}
		if string(text.Bytes()) != want || text.Size() != len(want) {
			t.Errorf("got %.50q of %d bytes, want %.50q", text.Bytes(), text.Size(), want)
		}
		// An empty Text never calls the writer, so it cannot fail.
		broken := errors.New("broken connection")
		if err := text.Write(failingWriter{broken}); want != "" && !errors.Is(err, broken) {
			t.Errorf("writing %.50q to a failing writer: got %v, want the writer's error", want, err)
		}
	}
}
