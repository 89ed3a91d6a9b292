package testenv

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// This file searches trees that daemons change meanwhile. An entry that vanishes during a search is no error. Any
// other error is one, and so is a missing root, because a search that could not look must not pass for one that
// found nothing.

// findScript takes the root, the expression, and the root as a regular expression. find gives up if a directory
// is moved away while find is in it, so the script tries three times.
const findScript = `(tmp=$(mktemp -d) || exit; trap 'rm -r "$tmp"' EXIT
for try in 1 2 3; do
	code=0; LC_ALL=C find '%s' %s >"$tmp/out" 2>"$tmp/err" || code=$?
	if [ $code -le 1 ] && ! grep -qvE '%s/.+: No such (file or directory|device|process)$' "$tmp/err"; then cat "$tmp/out"; exit; fi
done
cat "$tmp/err" >&2; exit 1)`

// Find returns a shell command that runs `find root expression`. Use it on any machine, in place of find.
func Find(root, expression string) string {
	return fmt.Sprintf(findScript, root, expression, regexp.QuoteMeta(root))
}

// Files calls visit with the path and the content of each regular file below root. It fails the test if there is none.
func Files(t testing.TB, root string, visit func(path string, content []byte)) {
	t.Helper()
	visited := false
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			var content []byte
			if content, err = os.ReadFile(path); err == nil {
				visited = true
				visit(path, content)
			}
		}
		if path != root && Vanished(err) {
			return nil
		}
		return err
	})
	if err != nil || !visited {
		t.Errorf("search %s: found files: %t, error: %v", root, visited, err)
	}
}

// Processes returns the sorted IDs of the processes whose command line contains all words. In a command line, a
// NUL byte follows each argument. Processes panics if it can't read /proc.
func Processes(words ...string) (pids []int) {
	entries, err := os.ReadDir("/proc")
	if err != nil || len(entries) == 0 {
		panic(fmt.Sprint("/proc lists no process: ", err))
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if hasWords(pid, words) {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids
}

// hasWords reports whether the command line of a process contains all words.
func hasWords(pid int, words []string) bool {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil && !Vanished(err) {
		panic(err)
	}
	isMissing := func(word string) bool { return !strings.Contains(string(line), word) }
	return len(line) > 0 && !slices.ContainsFunc(words, isMissing) // kernel threads and zombies have no command line
}

// Handles is like Processes, but returns handles. Use it to send signals: on a busy machine, the ID of a process that has exited
// goes to another process or thread within seconds, but a handle is a pidfd, and never reaches those.
func Handles(words ...string) (all []*os.Process) {
	for _, pid := range Processes(words...) {
		if p, err := os.FindProcess(pid); err == nil && hasWords(pid, words) {
			all = append(all, p)
		}
	}
	return all
}

// Kill kills the processes whose command line contains all words, and reports whether there was one.
func Kill(words ...string) bool {
	all := Handles(words...)
	for _, p := range all {
		_ = p.Kill() // it may have ended
	}
	return len(all) > 0
}

// Vanished reports whether err means that a file, or the process or cgroup that it describes, has gone.
func Vanished(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) || errors.Is(err, syscall.ENODEV)
}
