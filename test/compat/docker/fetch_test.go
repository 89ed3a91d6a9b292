package docker

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	oci "github.com/google/go-containerregistry/pkg/v1"

	"mezzo/test/harness/native"
)

// TestFetchAsTenant checks that the URIs of a task reach no more than the task, whose root is in a user
// namespace.
func TestFetchAsTenant(t *testing.T) {
	c := native.Start(t, "--user_namespaces=required")
	image := newRegistry(t).image("plain", oci.Config{})
	must(t, os.Chmod(c.Dir, 0o711))
	for name, mode := range map[string]os.FileMode{"public": 0o644, "private": 0o600} {
		must(t, os.WriteFile(filepath.Join(c.Dir, name), nil, mode))
	}
	keys, _ := filepath.Glob(c.Dir + "/w/*/meta/token.key")
	if len(keys) == 0 {
		t.Fatal("the agent has no token.key")
	}
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "local") }))
	defer web.Close()
	fetching := func(uri string) string {
		return shell("stat -c %u:%g $MESOS_SANDBOX/f") + fmt.Sprintf(`uris { value: %q output_file: "f" }`, uri)
	}
	subscribe(t, c, "me").check([]taskCase{
		{"a public file", docker(image), fetching(c.Dir + "/public"), "0:0\n"},
		{"as a high ID", docker(image, "user=100000:7"), fetching(c.Dir + "/public"), "100000:7\n"},
		{"a file of the host's root", docker(image), fetching(c.Dir + "/private"), "error: may not read it"},
		{"a file of the agent", docker(image), fetching(keys[0]), "error: no such file"},
		{"loopback", docker(image), fetching(web.URL), "0:0\n"},
		{"loopback without a network", docker(image, "network=none"), fetching(web.URL), "error: network of its own"},
	})
}
