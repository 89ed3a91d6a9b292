package bundle

import (
	"errors"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
)

// filesOf lists the files and symlinks of a, without the ignore files.
func filesOf(a *Archive) string {
	return strings.Join(slices.DeleteFunc(slices.Sorted(maps.Keys(a.entries)), func(name string) bool {
		return a.entries[name].mode.IsDir() || strings.HasSuffix(name, "ignore")
	}), " ")
}

const helpers = `f() { for n; do mkdir -p "$(dirname "$n")"; : >"$n"; done; }; i() { n=$1; shift; f "$n"; printf '%s\n' "$@" >"$n"; }; `

func TestIgnoreFiles(t *testing.T) {
	for _, c := range []struct{ name, script, source, want string }{
		{"outside a repository", `i .gitignore '*.py'; i p/.gitignore .venv; f p/a.py p/.venv/lib`, "p", "a.py"},
		{"Git's own files", `f .git/HEAD a sub/.git sub/b`, ".", "a sub/b"},
		{"parents up to the repository", `i .gitignore a; i r/.git/info/exclude b; i r/.gitignore c /p/q/d; i r/p/.gitignore e
			mkdir r/p/q; cd r/p/q; f a b c d e g`, "r/p/q", "a g"},
		{"a linked work tree", `i m/.git/info/exclude a; i m/.git/worktrees/w/commondir ../..; i w/.git "gitdir: $PWD/m/.git/worktrees/w"
			f w/a w/b`, "w", "b"},
		{"the last word", `i .gitignore data/; i .mezzoignore '!data/' '!*.csv' docs; i s/.gitignore '*.csv' '!docs'
			f data/x s/a.csv s/docs/y docs/z`, ".", "data/x s/a.csv"},
		{"one file of an ignored folder", `i .gitignore data .venv; i .mezzoignore '!data/in/train.csv' '!src/a' '!*.txt'
			f data/in/train.csv data/in/big data/big .venv/a.txt src/a src/b`, ".", "data/in/train.csv src/a src/b"},
		{"an ignored folder by its name", `f .git/HEAD; i .gitignore dist/ '*.js'; i dist/.gitignore tmp; f dist/a.js dist/tmp`, "dist", "a.js"},
		{"a folder with ignored content", `f .git/HEAD; i .gitignore 'dist/*' '!dist/.keep'; f dist/a.js dist/.keep`, "dist", ".keep a.js"},
		{"a list of what is allowed", `f .git/HEAD; i .gitignore '*' '!*/' '!*.py'; f p/a.py p/.env`, "p", "a.py"},
		{"an ignored file by its name", `f .git/HEAD a.env; i .gitignore '*.env'`, "a.env", soleFile},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := filesOf(must(PackProject(filepath.Join(tree(t, helpers+c.script), c.source), ProjectOptions{}))); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestIgnoresAsGitDoes(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	dir := tree(t, helpers+`git init -q; i .gitignore '*.log' '!keep.log' /top 'a/**/deep' 'out/*' '!out/.keep' 'cache/' '!cache/x' '\#n' '[!a-c].o'
		i s/.gitignore '!*.log' /only; f x.log keep.log s/y.log top s/top a/deep a/b/c/deep out/.keep out/r cache/x s/cache '#n' a.o d.o s/only s/t/only
		f added.log cache/d/added cache/d/other gone.log; git add -f added.log cache/d/added s/only gone.log; rm gone.log`)
	const list = `git -c core.excludesFile= ls-files --cached --others --exclude-standard | grep -v 'ignore$\|gone' | LC_ALL=C sort | xargs`
	for _, dir := range []string{dir, filepath.Join(dir, "s")} {
		want := must(exec.Command("sh", "-c", `cd "$0"; `+list, dir).Output())
		if got := filesOf(must(PackProject(dir, ProjectOptions{}))); got+"\n" != string(want) {
			t.Errorf("got %q, but Git has %q", got, want)
		}
	}
	dir = tree(t, helpers+`git init -q; i .gitignore '*.csv'; i .mezzoignore a.csv d; f a.csv b.csv d/c.csv; git add -f .`)
	if got := filesOf(must(PackProject(dir, ProjectOptions{}))); got != "b.csv" {
		t.Errorf("got %q, although %s has the last word", got, IgnoreFile)
	}
}

func TestProjectSaysWhatIsLeftOut(t *testing.T) {
	dir := tree(t, helpers+`f outside; mkdir p; cd p; i .gitignore data; f data/x stdout stdout.txt .stderr.times.1 s/stdout "$(printf 'b\377 \n\\')"
		f results/0/a results/1/a; i results/.mezzoignore '*'
		mkfifo pipe; ln -s ../outside out; ln -s data/x ignored; ln -s "$(pwd -P)/stdout.txt" s/absolute; ln -s /not/here other`)
	a := must(PackProject(filepath.Join(dir, "p"), ProjectOptions{Reserved: uploads.IsOutputName}))
	got := []string{filesOf(a), strings.Join(a.Ignored, " "), strings.Join(a.Unusable, " "), strings.Join(a.Dangling, " "), a.entries["s/absolute"].target}
	want := []string{"b\377 \n\\ ignored other out s/absolute s/stdout stdout.txt", "data/ results/",
		".stderr.times.1 pipe stdout", "ignored out", "../stdout.txt"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProjectNamesItsLargestFolders(t *testing.T) {
	for script, want := range map[string]string{
		// The sparse files would take hours to read.
		`mkdir a z; truncate -s 2000G a/x; truncate -s 4000G z/x; : >small`:  `are "z/" (3.9TiB in 2 files), "a/" (2TiB in 2 files): list`,
		`mkdir many; truncate -s 9M model; cd many; seq 20000 | xargs touch`: `are "many/" (9.8MiB in 20001 files), "model" (9MiB): list`,
	} {
		if _, err := PackProject(tree(t, script), ProjectOptions{}); !errors.Is(err, errs.Exhausted) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
