package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// nobody is the user of DPark's programs: it refuses to run as root.
const nobody = 65534

// dpark is a Python installation with DPark that the user "nobody" can read.
type dpark struct {
	python string // path of the interpreter
	script string
	home   string // a directory that the user "nobody" can write to
}

// libraries is where the Python's own library is, if it has one.
func (d *dpark) libraries() string { return filepath.Join(filepath.Dir(filepath.Dir(d.python)), "lib") }

// newDPark copies a Python 3.6 to dir, because the last DPark runs on nothing later, and
// Pythons of pyenv are often in a home that others can't read.
func newDPark(ctx context.Context, dir string) (*dpark, error) {
	const findPython = `for p in python3.6 "${PYENV_ROOT:-$HOME/.pyenv}"/versions/3.6.*/bin/python3.6; ` +
		`do "$p" -c 'import sys; print(sys.prefix)' 2>/dev/null && exit; done`
	out, err := exec.CommandContext(ctx, "sh", "-c", findPython).Output()
	from := strings.TrimSpace(string(out))
	if err != nil || from == "" {
		return nil, errors.New("there is no Python 3.6")
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	// pymesos 0.3.9 is the last whose calls DPark understands; Cython 3 can't build DPark.
	kept := filepath.Join(cache, "mezzo", "test", "dpark-0.5.0")
	if _, err := os.Stat(kept); err != nil {
		part, err := os.MkdirTemp(filepath.Dir(kept), "packages")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(part)
		pip := "PYTHONPATH=" + part + " " + from + "/bin/python3.6 -m pip install --quiet --target=" + part + " "
		if err := tool(ctx, "sh", "-ec", pip+"cython==0.29.37 wheel; "+pip+"dpark==0.5.0 pymesos==0.3.9"); err != nil {
			return nil, err
		}
		if err := os.Rename(part, kept); err != nil {
			return nil, err
		}
	}
	d := &dpark{
		python: filepath.Join(dir, "python", "bin", "python3.6"), script: filepath.Join(dir, "squares.py"), home: filepath.Join(dir, "home"),
	}
	packages := filepath.Join(dir, "python", "lib", "python3.6", "site-packages")
	err = tool(ctx, "sh", "-ec", fmt.Sprintf("cp -r %s %s/python; cp -r %s/. %s; cp %s/squares.py %s; mkdir %s; chown %d %s; "+
		"chmod -R a+rX %s/python",
		from, dir, kept, packages, sources, dir, d.home, nobody, d.home, dir))
	return d, err
}
