package builder

import (
	"errors"
	"os/exec"
	"testing"

	"mezzo/api/errs"
)

// TestSources changes one thing in a second clone. The rules for ignore files are those of Docker's page "Build context", and of
// containerignore(5).
func TestSources(t *testing.T) {
	const clone = `mkdir -p src/cache .git; echo FROM a >Dockerfile; echo 1 >src/main; ln -s main src/link; echo $$ >.git/index
		printf '*.log\nDockerfile\nsrc/cache\n!src/cache/keep\n' >.dockerignore; `
	sources := func(script string, b Build) string {
		t.Helper()
		b.Context = t.TempDir()
		sh := exec.Command("sh", "-ec", clone+script)
		sh.Dir = b.Context
		if out, err := sh.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		digest, err := b.Sources(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return digest
	}
	first := sources("true", Build{})
	for name, c := range map[string]struct {
		script  string
		build   Build
		differs bool
	}{
		"times and umask":       {script: "touch -t 200101010000 src/main; chmod 664 src/main"},
		"ignored files":         {script: "echo >a.log; echo >src/cache/x; mkdir empty"},
		"how to build":          {script: "true", build: Build{NoCache: true, CacheFrom: []string{"a"}, Secrets: []string{"id=a,src=/a"}}},
		"content":               {script: "echo 2 >src/main", differs: true},
		"a name":                {script: "mv src/main src/other", differs: true},
		"a program":             {script: "chmod +x src/main", differs: true},
		"a link":                {script: "ln -sf other src/link", differs: true},
		"an exception":          {script: "echo >src/cache/keep", differs: true},
		"a pattern of the root": {script: "echo >src/a.log", differs: true},
		"an ignored Dockerfile": {script: "echo FROM b >Dockerfile", differs: true},
		"an argument":           {script: "true", build: Build{Args: map[string]string{"A": ""}}, differs: true},
		"the target":            {script: "true", build: Build{Target: "prod"}, differs: true},
		"the platform":          {script: "true", build: Build{Platform: "linux/riscv64"}, differs: true},
		"another context":       {script: "true", build: Build{Contexts: map[string]string{"a": t.TempDir()}}, differs: true},
	} {
		if differs := sources(c.script, c.build) != first; differs != c.differs {
			t.Errorf("%s: the digest differs: %t, want %t", name, differs, c.differs)
		}
	}
	for _, file := range []string{".containerignore", "Dockerfile.dockerignore"} {
		if sources("echo >"+file, Build{}) == sources("echo >"+file+"; echo >a.log", Build{}) {
			t.Errorf("with an empty %s, a builder sees a.log, but the digest misses it", file)
		}
	}
	inline, ignoreAll := Build{Inline: "FROM a"}, "echo '*' >Dockerfile.dockerignore"
	if sources(ignoreAll, inline) == sources(ignoreAll+"; echo 2 >src/main", inline) {
		t.Error("the ignore file of another Dockerfile hides an edit from an inline one")
	}
	if _, err := (Build{Context: "https://example.org/a.git"}).Sources(t.Context()); !errors.Is(err, errs.Unsupported) {
		t.Errorf("a remote context: got %v, want errs.Unsupported", err)
	}
}
