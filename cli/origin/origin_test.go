package origin

import (
	"os/exec"
	"path/filepath"
	"testing"

	"mezzo/api/mezzo/services"
	"mezzo/internal/testenv"
)

// TestJudge compares real directories and checkouts.
func TestJudge(t *testing.T) {
	testenv.NeedProgram(t, "git")
	root := t.TempDir()
	setUp := exec.Command("sh", "-ec", `
		repository() {
			mkdir -p $1/deploy $1/blog/deploy; echo $1 | tee $1/deploy/f >$1/blog/deploy/f
			(cd $1; git init -q; git add .; git commit -qm one; git commit -qm two --allow-empty)
		}
		clone() { git clone -q $3 file://$PWD/shop $1; git -C $1 remote set-url origin $2; }
		repository shop; repository wiki; git clone -q shop copy
		clone ann git@example.org:Acme/shop.git
		clone ci https://ci:token@example.org:8443/acme/shop --depth=1
		clone fork https://example.org/bob/shop
		clone derived https://example.org/acme/forum
		mkdir -p plain/shop/deploy plain/blog/deploy other/shop/deploy; ln -s plain/shop link`)
	setUp.Dir = root
	setUp.Env = append(setUp.Environ(), "GIT_CONFIG_GLOBAL=/dev/null",
		"GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@b", "GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@b")
	if out, err := setUp.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Setenv("GIT_CEILING_DIRECTORIES", root)
	of := func(dir string) services.Origin { return Of(t.Context(), filepath.Join(root, dir)) }
	if got := of("ci/deploy"); got.Remote != "example.org/acme/shop" || got.Path != "deploy" || got.RootCommit != "" {
		t.Errorf("a shallow clone with a token has the origin %+v", got)
	}
	for _, c := range []struct {
		a, b string
		want Verdict
	}{
		{"shop/deploy", "copy/deploy", Same},
		{"shop", "copy", Same},
		{"ann/deploy", "ci/deploy", Same},
		{"ann/deploy", "fork/deploy", Same},
		{"plain/shop/deploy", "link/deploy", Same},
		{"shop/deploy", "wiki/deploy", Other},
		{"shop/deploy", "shop/blog/deploy", Other},
		{"ann/deploy", "derived/deploy", Other},
		{"plain/shop/deploy", "plain/blog/deploy", Other},
		{"plain/shop/deploy", "other/shop/deploy", Unsure},
		{"plain/shop", "other/shop", Unsure},
		{"fork/deploy", "ci/deploy", Likely},
	} {
		if got, _ := Judge(of(c.a), false /* named */, []services.Origin{of(c.b)}); got != c.want {
			t.Errorf("%s and %s: got the verdict %d, want %d", c.a, c.b, got, c.want)
		}
	}
	if got, _ := Judge(of("ci/deploy"), false /* named */, []services.Origin{of("wiki/blog/deploy"), of("ann/deploy")}); got != Same {
		t.Errorf("one of two origins is the same, but the verdict is %d", got)
	}
}

// TestSamePlace covers machines that share a host name and a path, such as containers for development.
func TestSamePlace(t *testing.T) {
	at := func(remote, root string) services.Origin {
		return services.Origin{Host: "ubuntu", Dir: "/workspace", Path: ".", Remote: remote, RootCommit: root}
	}
	for here, want := range map[services.Origin]Verdict{
		at("example.org/acme/wiki", "b"):  Other,
		at("example.org/acme/store", "a"): Same, // renamed
		at("example.org/acme/shop", "b"):  Same, // with a new history
	} {
		if got, _ := Judge(here, false, []services.Origin{at("example.org/acme/shop", "a")}); got != want {
			t.Errorf("%+v: got the verdict %d, want %d", here, got, want)
		}
	}
}
