package apps

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"

	"mezzo/images/imagetest"
)

// nginxFiles matches the paths that nginx needs: the program, its libraries, its configuration and its page.
var nginxFiles = regexp.MustCompile(`^(lib|lib64|run|etc/(passwd|group|nginx/.*)|usr/sbin/nginx|usr/lib64/.*|` +
	`var/(www|log/nginx|lib/nginx)(/.*)?|usr/lib/([^/]+/)?(ld-linux[^/]*|lib(c|crypt|crypto|ssl|pcre2-8|z)\.so[^/]*))$`)

// SlimNginx returns the path of an OCI archive with the same nginx as Image, but without the rest of Debian.
// An emulated VM needs more than three minutes to unpack the whole image, which is ten times as large.
func SlimNginx(tb testing.TB) string {
	tb.Helper()
	dir := tb.TempDir()
	archive := filepath.Join(dir, "nginx.tar")
	if err := writeSlim(archive, strings.TrimPrefix(Image(tb, Nginx), "file://"), dir); err != nil {
		tb.Fatalf("build a slim image of nginx: %v", err)
	}
	return archive
}

// writeSlim writes an archive with the nginxFiles of the image in the archive full. work is a scratch directory.
func writeSlim(archive, full, work string) error {
	img, err := readImage(full, work)
	if err != nil {
		return err
	}
	layer := filepath.Join(work, "layer.tar")
	if err := writeNginxFiles(layer, img); err != nil {
		return err
	}
	config := configs[Nginx]
	config.Entrypoint = nil
	slim, err := assemble(config, layer)
	if err != nil {
		return err
	}
	return imagetest.WriteFile(archive, imagetest.Named{Image: slim})
}

// Open is like Image, but returns the image itself, for a test that pushes it to a registry.
func Open(tb testing.TB, app App) v1.Image {
	tb.Helper()
	img, err := readImage(strings.TrimPrefix(Image(tb, app), "file://"), tb.TempDir())
	if err != nil {
		tb.Fatalf("read the image %s: %v", app, err)
	}
	return img
}

// readImage unpacks an OCI archive into dir, and returns its first image.
func readImage(archive, dir string) (v1.Image, error) {
	if err := exec.Command("tar", "-xf", archive, "-C", dir).Run(); err != nil {
		return nil, err
	}
	index, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		return nil, err
	}
	manifest, err := index.IndexManifest()
	if err != nil {
		return nil, err
	}
	return index.Image(manifest.Manifests[0].Digest)
}

// writeNginxFiles writes the nginxFiles of an image to a tar file.
func writeNginxFiles(file string, img v1.Image) error {
	flat := mutate.Extract(img)
	defer flat.Close()
	var layer bytes.Buffer
	r, w := tar.NewReader(flat), tar.NewWriter(&layer)
	for {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return errors.Join(w.Close(), os.WriteFile(file, layer.Bytes(), 0o600))
		}
		if err != nil {
			return err
		}
		if !nginxFiles.MatchString(path.Clean(header.Name)) {
			continue
		}
		content, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		if strings.HasSuffix(header.Name, "sites-available/default") { // the VM's kernel has no IPv6
			content = bytes.ReplaceAll(content, []byte("listen [::]"), []byte("# listen [::]"))
			header.Size = int64(len(content))
		}
		if err := w.WriteHeader(header); err != nil {
			return err
		}
		if _, err := w.Write(content); err != nil {
			return err
		}
	}
}
