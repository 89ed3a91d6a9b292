package taskstream

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/iotest"

	"mezzo/internal/liveness"
)

// TestRecordsCutAtEveryByte checks that only an end between two records counts as an end, and that no part of a record is delivered.
// The bytes come from docs/reference/api.md.
func TestRecordsCutAtEveryByte(t *testing.T) {
	const all = "\x01\x00\x02ab" + "\x02\x00\x03cde" + "\x01\x00\x01f"
	if got := slices.Concat(Record(Stdout, []byte("ab")), Record(Stdin, nil), Record(Stderr, []byte("cde"))); string(got) != all[:11] {
		t.Errorf("the records are %q", got)
	}
	complete := map[int]string{0: "", 5: "1ab", 11: "1ab2cde", 15: "1ab2cde1f"}
	want := ""
	for n := range len(all) + 1 {
		text, isBetween := complete[n]
		if isBetween {
			want = text
		}
		for _, end := range []error{io.EOF, ErrPeerLeft} {
			got, wantErr := "", end
			err := ReadRecords(io.MultiReader(bytes.NewBufferString(all[:n]), iotest.ErrReader(end)), func(kind Kind, data []byte) error {
				got += fmt.Sprint(kind, string(data))
				return nil
			})
			if errors.Is(end, io.EOF) && isBetween {
				wantErr = nil
			} else if errors.Is(end, io.EOF) {
				wantErr = io.ErrUnexpectedEOF
			}
			if got != want || !errors.Is(err, wantErr) {
				t.Errorf("%v after %d bytes: got %q and %v, want %q and %v", end, n, got, err, want, wantErr)
			}
		}
	}
}

// TestLargeRecords checks that large data are split, and that an error of the handler ends the reading.
func TestLargeRecords(t *testing.T) {
	var sizes []int
	err := ReadRecords(bytes.NewReader(Record(Stdout, make([]byte, 4*MaxRecordBytes))), func(_ Kind, data []byte) error {
		if sizes = append(sizes, len(data)); len(sizes) == 2 {
			return io.ErrShortWrite
		}
		return nil
	})
	if !slices.Equal(sizes, []int{MaxRecordBytes, MaxRecordBytes}) || !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("got the sizes %v and %v", sizes, err)
	}
}

func TestPatienceAfter(t *testing.T) {
	if PatienceAfter(fmt.Errorf("agent: %w", liveness.ErrSilent)) != Patience || PatienceAfter(io.EOF) != ReconnectTimeout {
		t.Error("a silent peer must get the long time, and a closed connection the short one")
	}
}
