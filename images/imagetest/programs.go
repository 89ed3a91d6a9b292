package imagetest

import (
	"compress/gzip"
	"debug/elf"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// WithPrograms returns the busybox image with one more layer. That layer has the files in the directory root, and these programs of
// this machine with their libraries. It is not compressed, because an emulated CPU unpacks slowly.
//
// WithPrograms copies the programs into root. The image reads its layer from the file root.tar.
func WithPrograms(root string, programs ...string) (v1.Image, error) {
	files := programs
	for _, program := range programs {
		libraries, err := exec.Command("ldd", program).Output()
		if err != nil {
			return nil, fmt.Errorf("list the libraries of %s: %w", program, err)
		}
		files = append(files, regexp.MustCompile(`/\S+`).FindAllString(string(libraries)+" "+loader(program), -1)...)
	}
	if err := os.MkdirAll(root, 0o755); err != nil {
		return nil, err
	}
	const script = `umask 022; root=$1; shift; for f; do install -D "$f" "$root$f"; done; chmod 755 "$root"; tar -C "$root" -cf "$root.tar" .`
	if out, err := exec.Command("sh", append([]string{"-ec", script, "sh", root}, files...)...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("copy %q: %w: %s", programs, err, out)
	}
	layer, err := tarball.LayerFromFile(root+".tar", tarball.WithCompressionLevel(gzip.NoCompression))
	if err != nil {
		return nil, err
	}
	base, err := Build(Options{})
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(base, layer)
}

// loader returns the path of a program's dynamic loader, or "". ldd leaves it out if the program needs no libraries.
func loader(program string) string {
	f, err := elf.Open(program)
	if err != nil {
		return ""
	}
	defer f.Close()
	section := f.Section(".interp")
	if section == nil {
		return ""
	}
	path, _ := section.Data() // the image then fails to start
	return strings.TrimRight(string(path), "\x00")
}
