package docker

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	oci "github.com/google/go-containerregistry/pkg/v1"

	"mezzo/images/imagetest"
	"mezzo/test/harness/native"
)

// TestFetchedLogin checks Marathon's recipe for private registries: a URI brings the login.
func TestFetchedLogin(t *testing.T) {
	c := native.Start(t)
	r := newRegistry(t)
	image := docker(r.image("private", oci.Config{User: "app"}))
	r.Misbehave(imagetest.Fault{User: "ann", Password: "secret"})
	auths := fmt.Sprintf(`{"https://%s/v1/": {"auth": %q}}`, r.Host, base64.StdEncoding.EncodeToString([]byte("ann:secret")))
	config := `{"credsStore": "nonesuch", "auths": ` + auths + `}`
	elsewhere := filepath.Join(t.TempDir(), "config.json")
	must(t, os.WriteFile(elsewhere, []byte(config), 0o644))

	dir := t.TempDir()
	web := httptest.NewServer(http.FileServer(http.Dir(dir)))
	defer web.Close()
	// fetching returns a command that fetches an archive with f, and prints the owner of f.
	fetching := func(name string, f file) string {
		must(t, os.WriteFile(filepath.Join(dir, name+".tar"), archive(t, f), 0o644))
		return shell("stat -c %U $MESOS_SANDBOX/"+f.name) + fmt.Sprintf(`uris { value: "%s/%s.tar" }`, web.URL, name)
	}
	const path = ".docker/config.json"
	subscribe(t, c, "me").check([]taskCase{
		{"config.json", image, fetching("docker", file{name: path, content: config}), "app\n"},
		{"pulled before", image, fetching("again", file{name: "other"}), "app\n"},
	})
	subscribe(t, c, "you").check([]taskCase{ // The agent has the image, and must not run it for a tenant without the login.
		{"no login", image, fetching("none", file{name: "other"}), "error: /private"},
		{"a link to another's login", image, fetching("link", file{name: path, link: elsewhere}), "error: the fetched credentials"},
		{"a linked directory", image, fetching("dir", file{name: ".docker", link: filepath.Dir(elsewhere)}), "error: the fetched credentials"},
		{"too large", image, fetching("large", file{name: path, content: config + strings.Repeat(" ", 1<<16)}), "error: at most"},
		{"only a helper", image, fetching("helper", file{name: path, content: `{"credsStore": "x"}`}), "error: helpers are never run"},
		{".dockercfg", image, fetching("old", file{name: ".dockercfg", content: auths}), "app\n"},
	})
}
