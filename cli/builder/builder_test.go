package builder

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/api/errs"
)

// The flags are those of docker-build(1), podman-build(1) and buildah-build(1). test/integration/uploads runs buildah.
func TestArguments(t *testing.T) {
	build := Build{
		Context: "-app", Dockerfile: "sub/Dockerfile", Target: "prod", Args: map[string]string{"B": "", "A": "1 2"},
		Secrets: []string{"id=key,env=KEY"}, Pull: true,
	}
	const common = "--file=-app/sub/Dockerfile|--target=prod|--build-arg=A=1 2|--build-arg=B=|--secret=id=key,env=KEY|"
	for kind, want := range map[string]string{
		"docker": "build|--iidfile=id|" + common + "--pull|./-app",
		"podman": "build|--iidfile=id|--layers|--format=docker|" + common + "--pull-always|./-app",
	} {
		if got := strings.Join(Builder{kind: kind}.buildArgs(build, "id"), "|"); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestFind(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for _, name := range []string{"buildah", "podman"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for chosen, want := range map[string]struct {
		kind string
		err  error
	}{"": {"podman", nil}, dir + "/buildah": {"buildah", nil}, "docker": {"", errs.NotFound}, "make": {"", errs.Invalid}} {
		if b, err := Find(func(string) string { return chosen }); b.kind != want.kind || !errors.Is(err, want.err) {
			t.Errorf("%q: %+v, %v", chosen, b, err)
		}
	}
}
