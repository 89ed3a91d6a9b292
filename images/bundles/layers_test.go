package bundles

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/bundle"
)

// oneBlob has the same content for every digest.
type oneBlob string

func (b oneBlob) ReadBundle(_ context.Context, _ string, _ digest.Digest, read func(io.Reader) error) error {
	return read(strings.NewReader(string(b)))
}

func pinBlob(t *testing.T, content string) (Directory, error) {
	c := New(t.TempDir(), oneBlob(content), nil)
	return c.PinDirectory(t.Context(), "c", "ann", digest.FromString(content), uint32(os.Geteuid()), uint32(os.Getegid()))
}

func TestBadManifests(t *testing.T) {
	layer := fmt.Sprintf(`{"digest":%q}`, digest.FromString("a"))
	manifest := func(layers string) string {
		return fmt.Sprintf(`{"artifactType":%q,"layers":[%s]}`, uploads.DirectoryType, layers)
	}
	for name, content := range map[string]string{
		"no JSON":          "{",
		"an image":         `{"layers":[` + layer + `]}`,
		"no layers":        manifest(""),
		"too many":         manifest(strings.Repeat(layer+",", uploads.MaxLayers) + layer),
		"a path":           manifest(`{"digest":"sha256:../../x"}`),
		"a manifest in it": manifest(layer),
	} {
		if _, err := pinBlob(t, content); !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// The first name of this archive begins as a manifest does.
func TestLongestDir(t *testing.T) {
	project := t.TempDir()
	err := errors.Join(os.MkdirAll(filepath.Join(project, "{a}/b"), 0o755), os.WriteFile(filepath.Join(project, "{a}/b/file"), nil, 0o644))
	a, packErr := bundle.Pack(project, bundle.Options{})
	var archive bytes.Buffer
	if err := errors.Join(err, packErr, a.Write(&archive)); err != nil {
		t.Fatal(err)
	}
	if dir, err := pinBlob(t, archive.String()); err != nil || dir.LongestDir != len("/{a}/b") {
		t.Errorf("got %+v, %v", dir, err)
	}
}
