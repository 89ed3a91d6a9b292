package docker

import (
	"archive/tar"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strings"
	"testing"

	oci "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"google.golang.org/protobuf/encoding/prototext"

	v1 "mezzo/api/mesos/v1"
	"mezzo/images/imagetest"
)

// file is a member of a tar archive. The name of a directory ends in a slash.
type file struct {
	name, content string
	link          string // target of a symlink
	owner         int    // user and group
	mode          int64  // 0 means 0755
	records       map[string]string
}

func archive(t *testing.T, files ...file) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range files {
		h := &tar.Header{Name: f.name, Size: int64(len(f.content)), Mode: cmp.Or(f.mode, 0o755),
			Uid: f.owner, Gid: f.owner, PAXRecords: f.records}
		if f.link != "" {
			h.Typeflag, h.Linkname = tar.TypeSymlink, f.link
		}
		must(t, w.WriteHeader(h))
		_, err := io.WriteString(w, f.content)
		must(t, err)
	}
	must(t, w.Close())
	return b.Bytes()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// registry builds images on top of busybox, and serves them.
type registry struct {
	*imagetest.Registry
	t    *testing.T
	base oci.Image
}

func newRegistry(t *testing.T) registry {
	t.Helper()
	base, err := imagetest.Build(imagetest.Options{})
	must(t, err)
	return registry{imagetest.NewRegistry(t), t, base}
}

// image stores busybox with the configuration and a layer of files, and returns the reference.
func (r registry) image(name string, config oci.Config, files ...file) string {
	r.t.Helper()
	content := archive(r.t, files...)
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil })
	must(r.t, err)
	img, err := mutate.AppendLayers(r.base, layer)
	must(r.t, err)
	img, err = mutate.Config(img, config)
	must(r.t, err)
	return r.Push(r.t, name+":latest", img)
}

// docker returns a DOCKER container with options of the form key=value, in protobuf text format.
func docker(image string, options ...string) string {
	parameters := ""
	for _, o := range options {
		key, value, _ := strings.Cut(o, "=")
		parameters += fmt.Sprintf("parameters { key: %q value: %q } ", key, value)
	}
	return fmt.Sprintf("type: DOCKER docker { image: %q %s}", image, parameters)
}

// mesos returns a MESOS container in protobuf text format.
func mesos(image string) string {
	return fmt.Sprintf("type: MESOS mesos { image { type: DOCKER docker { name: %q } } }", image)
}

// shell returns the CommandInfo of a script in protobuf text format.
func shell(script string) string { return fmt.Sprintf("value: %q ", script) }

// taskCase is a task in protobuf text format, and its expected result: all of its stdout, or "error: "
// and a part of its last status message.
type taskCase struct{ name, container, command, want string }

// check runs the cases in order.
func (f *framework) check(cases []taskCase) {
	for _, tc := range cases {
		f.t.Run(tc.name, func(t *testing.T) {
			command := &v1.CommandInfo{}
			must(t, prototext.Unmarshal([]byte(tc.command), command))
			status, out := f.runCommand(tc.container, command, nil)
			finished := status.GetState() == v1.TaskState_TASK_FINISHED
			ok := finished && out == tc.want
			if message, fails := strings.CutPrefix(tc.want, "error: "); fails {
				ok = !finished && strings.Contains(status.GetMessage(), message)
			}
			if !ok {
				t.Errorf("%s: %s; output %q; want %q", status.GetState(), status.GetMessage(), out, tc.want)
			}
		})
	}
}
