package tarball

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

// layerOf returns an archive with these headers, and without the content of its last file.
func layerOf(t *testing.T, headers ...tar.Header) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		must(t, w.WriteHeader(&h))
	}
	return b.Bytes()
}

// zstdZeros returns a frame (RFC 8878) with that many GiB of zeros: blocks that each repeat one byte 128 Ki times.
func zstdZeros(gibibytes int) []byte {
	block := func(last uint32) []byte { return binary.LittleEndian.AppendUint32(nil, 128<<10<<3|1<<1|last) }
	return bytes.Join([][]byte{[]byte("\x28\xb5\x2f\xfd\x00\x38"), bytes.Repeat(block(0), gibibytes<<13), block(1)}, nil)
}

type byteCounter int64

func (c *byteCounter) Write(p []byte) (int, error) {
	*c += byteCounter(len(p))
	return len(p), nil
}

// readLayer calls UnpackLayer without a directory, and returns the last cost that it has admitted.
func readLayer(r io.Reader, b *Budget, uncompressed io.Writer) (cost Cost, err error) {
	err = UnpackLayer(r, b, Layer{Uncompressed: uncompressed, Admit: func(disk Cost, _ int64) error {
		cost = disk
		return nil
	}})
	return cost, err
}

// TestCostlyLayers checks that each kind of bomb is refused, and after little work.
func TestCostlyLayers(t *testing.T) {
	testenv.Costly(t)
	file := func(name string, size int64) tar.Header {
		return tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size}
	}
	repeated := slices.Repeat([]tar.Header{{Typeflag: tar.TypeDir, Name: "./"}}, 101)
	comment := layerOf(t, tar.Header{Typeflag: tar.TypeReg, Name: "f", PAXRecords: map[string]string{"comment": strings.Repeat("x", 1<<19)}})
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	must(t, z.Close())
	for name, c := range map[string]struct {
		layer []byte
		want  error
	}{
		"zeros after the end":      {zstdZeros(300), errs.Exhausted},
		"a large file":             {layerOf(t, file("f", 1<<40)), errs.Exhausted},
		"entries that create none": {layerOf(t, repeated...), errs.Exhausted},
		"headers without an entry": {bytes.Repeat(comment[:len(comment)-512], 140), errs.Exhausted},
		"a tar that looks like zstd": {layerOf(t, tar.Header{
			Typeflag: tar.TypeReg, Name: "\x50\x2a\x4d\x18\x01\x01", Size: 1 << 40, Format: tar.FormatGNU,
		}), errs.Invalid},
		"data after gzip": {append(zipped.Bytes(), "PK\x03\x04, which pigz would unpack"...), errs.Invalid},
		"a short text":    {[]byte("sha256:1 sha256:2"), errs.Invalid},
	} {
		var read byteCounter
		_, err := readLayer(bytes.NewReader(c.layer), NewBudget(t.Context(), Limits{Bytes: 1 << 30, Entries: 100}), &read)
		if !errors.Is(err, c.want) || read > maxOverhead+1<<20 {
			t.Errorf("%s: %v, after %d bytes; want %v", name, err, read, c.want)
		}
	}
}

// TestMemoryOfLayer checks the layers that fit a disk, but that would need too much memory.
func TestMemoryOfLayer(t *testing.T) {
	testenv.Costly(t)
	entry := func(h tar.Header) []byte { return layerOf(t, h) }
	long := strings.Repeat("x", 4000)
	records := map[string]string{}
	for i := range 10_000 {
		records[fmt.Sprint(i)] = "x"
	}
	for name, c := range map[string]struct {
		repeated []byte
		count    int
		want     error
	}{
		"many records": {entry(tar.Header{Typeflag: tar.TypeDir, Name: "d", PAXRecords: records}), 140, errs.Exhausted},
		"long paths":   {entry(tar.Header{Name: long, Format: tar.FormatGNU}), 70_000, errs.Exhausted},
		"long targets of directories": {
			entry(tar.Header{Typeflag: tar.TypeDir, Name: "d", Linkname: long + long + long, Format: tar.FormatGNU}), 23_000, errs.Exhausted,
		},
	} {
		var parts []io.Reader
		for range c.count {
			parts = append(parts, bytes.NewReader(c.repeated))
		}
		if _, err := readLayer(io.MultiReader(parts...), NewBudget(t.Context(), Limits{}), io.Discard); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestCostOfLayer(t *testing.T) {
	testenv.Costly(t)
	layer := layerOf(t, tar.Header{Typeflag: tar.TypeDir, Name: "/usr/"}, tar.Header{Typeflag: tar.TypeReg, Name: "./usr/bin/a"},
		tar.Header{Typeflag: tar.TypeReg, Name: "usr/bin/b", Size: 512})
	layer = append(layer, make([]byte, 10240)...)
	var seen bytes.Buffer
	cost, err := readLayer(bytes.NewReader(layer), NewBudget(t.Context(), Limits{Bytes: 512, Entries: 3}), &seen)
	if want := (Cost{Bytes: 512 + 3*entryBytes, Files: 3}); err != nil || cost != want || !bytes.Equal(seen.Bytes(), layer) {
		t.Errorf("got %v, %v and %d bytes; want %v and %d", cost, err, seen.Len(), want, len(layer))
	}
}

func TestBudgetEnds(t *testing.T) {
	layer := layerOf(t, tar.Header{Typeflag: tar.TypeDir, Name: "d"})
	late := NewBudget(t.Context(), Limits{Time: time.Hour})
	late.began = late.began.Add(-2 * time.Hour)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for want, b := range map[error]*Budget{errs.Exhausted: late, context.Canceled: NewBudget(ctx, Limits{})} {
		if _, err := readLayer(bytes.NewReader(layer), b, io.Discard); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

// TestVolumeWithEndlessTail checks that an import does not read any amount of zeros after the archive's end.
func TestVolumeWithEndlessTail(t *testing.T) {
	var member bytes.Buffer
	z := gzip.NewWriter(&member)
	_, err := z.Write(make([]byte, 1<<20))
	must(t, err, z.Close())
	if err := UnpackVolume(t.Context(), bytes.NewReader(bytes.Repeat(member.Bytes(), 100)), t.TempDir(), leaving(0)); !errors.Is(err, errs.Exhausted) {
		t.Errorf("got %v, want errs.Exhausted", err)
	}
}
