package snapshot

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/kopia/kopia/repo/blob/filesystem"
	"golang.org/x/sys/unix"

	"mezzo/agent/volume/snapshot/kopiarepo"
	"mezzo/internal/testenv"
)

// useDisk replaces the repository by one in a directory, and returns that.
func (f *fixture) useDisk(parent string) string {
	dir := filepath.Join(parent, "repository")
	storage, err := filesystem.New(f.Context(), &filesystem.Options{Path: dir}, true)
	f.check(err)
	f.repo.Storage = storage
	return dir
}

// stockKopia returns the unchanged program kopia, in the version of our library. Neither Debian nor conda-forge has it, so the test
// builds it once, into the user's cache. The build begins with our own go.mod, so that it finds most of its packages compiled.
func stockKopia(f *fixture) string {
	if built := os.Getenv("MEZZO_KOPIA"); built != "" {
		return built
	}
	cache, err := os.UserCacheDir()
	f.check(err)
	// The tags leave out the web page and some kinds of storage.
	const script = `program=$0/kopia-$(go list -m -f '{{.Version}}' github.com/kopia/kopia)
		if ! test -x "$program"; then
			mod=$(go env GOMOD)
			cp "$mod" "${mod%.mod}.sum" "$1"
			go build -mod=mod -modfile="$1/go.mod" -tags nohtmlui,no_extra_providers,disable_grpc_modules -ldflags=-s \
				-o "$program.$$" github.com/kopia/kopia
			mv "$program.$$" "$program"
		fi
		printf %s "$program"`
	cmd := exec.Command("sh", "-ec", script, filepath.Join(cache, "mezzo", "test"), f.TempDir())
	cmd.Stderr = f.Output()
	program, err := cmd.Output()
	f.check(err)
	return string(program)
}

// TestProgramKopia restores a snapshot without mezzo, from a pruned repository.
func TestProgramKopia(t *testing.T) {
	testenv.NeedRoot(t, "changes owners")
	useRealKeys(t)
	f := newFixture(t)
	program, repository := stockKopia(f), f.useDisk(f.base)
	kopia := func(args ...string) string {
		t.Helper()
		cmd := exec.Command(program, args...)
		cmd.Env = []string{"HOME=" + f.base, "KOPIA_PASSWORD=" + f.repo.Password, "KOPIA_CHECK_FOR_UPDATES=false"}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("kopia %v: %v: %s", args, err, out)
		}
		return string(out)
	}
	r := rand.New(rand.NewPCG(1, 1))
	change(r, f.dir, 200)
	old := f.take(whileStopped)
	change(r, f.dir, 200)
	f.write("large", noise(1, 70<<20)) // its index has several chunks
	f.write("setuid", []byte("program"))
	f.check(os.Chown(f.path("setuid"), 70, 71), unix.Chmod(f.path("setuid"), 0o6751))
	for i := range 2000 { // and so has this directory
		f.write(filepath.Join("many", strings.Repeat("x", 50)+string(rune(0x4e00+i))), []byte{byte(i)})
	}
	s := f.take(f.frozen(nil, nil))
	f.check(kopiarepo.Prune(t.Context(), f.repo, []string{old.ID}))

	kopia("repository", "connect", "filesystem", "--path", repository)
	if out := kopia("snapshot", "list", "--all", "--manifest-id"); !strings.Contains(out, s.ID) || strings.Contains(out, old.ID) {
		t.Errorf("kopia lists:\n%s", out)
	}
	kopia("snapshot", "verify", "--verify-files-percent=100")
	kopia("restore", s.ID, f.copy)
	common := func(all tree) tree {
		plain := tree{}
		for path, s := range all {
			s.SameAs, s.Attributes = "", ""
			if s.Mode&os.ModeSymlink != 0 {
				s.Modified = (s.Modified + 999) / 1000 // kopia rounds up to microseconds
			}
			if s.Mode&os.ModeNamedPipe == 0 {
				plain[path] = s
			}
		}
		return plain
	}
	want := tree{}
	for path, s := range f.look(f.dir) {
		want[kopiarepo.Escape(path)] = s
	}
	if diff := cmp.Diff(common(want), common(f.look(f.copy+"/data"))); diff != "" {
		t.Errorf("kopia's copy differs (-want +got):\n%s", diff)
	}
	top, err := os.Stat(f.copy)
	extras, readErr := os.ReadFile(f.copy + "/extras.jsonl")
	f.check(err, readErr)
	if top.Mode().Perm() != 0o700 || !strings.Contains(string(extras), `"hard_link":`) {
		t.Errorf("the copy has the mode %v, and these extras:\n%s", top.Mode(), extras)
	}

	// What an operator does with the program harms no snapshot, and the other way round.
	kopia("snapshot", "create", f.path("many"))
	kopia("maintenance", "set", "--owner=me")
	kopia("maintenance", "run", "--full", "--safety=none")
	f.wantCopy(s, f.look(f.dir))
	f.check(kopiarepo.Prune(t.Context(), f.repo, []string{s.ID}))
	kopia("cache", "clear")
	if out := kopia("snapshot", "list", "--all"); !strings.Contains(out, "many") || strings.Contains(out, "mezzo@mezzo") {
		t.Errorf("kopia lists:\n%s", out)
	}
	kopia("snapshot", "verify", "--verify-files-percent=100")
}
