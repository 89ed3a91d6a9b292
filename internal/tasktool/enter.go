package tasktool

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"syscall"
)

// InDirectory returns a command line that enters dir with the permissions of its own user, and then executes argv. Unlike
// dockerrun.InDirectory, it needs no program of the image.
func InDirectory(dir string, argv []string) []string {
	return append([]string{Path, EnterVerb, dir}, argv...)
}

// enter replaces this process with argv, in dir. If that fails, it returns the exit code that env(1) would.
func enter(dir string, argv []string, stderr io.Writer) int {
	if err := syscall.Chdir(dir); err != nil {
		fmt.Fprintf(stderr, "mezzo: can't enter the working directory %q: %v\n", dir, err)
		return 125
	}
	program, err := exec.LookPath(argv[0])
	if err == nil || errors.Is(err, exec.ErrDot) {
		err = syscall.Exec(program, argv, os.Environ())
	}
	fmt.Fprintf(stderr, "mezzo: can't run %q: %v\n", argv[0], err)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return 127
	}
	return 126
}
