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

// nobody is the UID under which the DPark job runs, because DPark refuses to run as root.
const nobody = 65534

// dpark is a Python installation that includes DPark, a clone of Spark. It is readable by the user
// "nobody".
type dpark struct {
	python string // path of the interpreter
	script string // path of the job's script
	home   string // a directory that the user "nobody" can write to
}

// libDir returns the directory of the interpreter's shared library, for LD_LIBRARY_PATH.
func (d *dpark) libDir() string { return filepath.Join(filepath.Dir(filepath.Dir(d.python)), "lib") }

// newDPark copies a Python 3.6 installation to dir, and adds DPark and the job's script. The last
// DPark release supports no later Python. The copy is needed because pyenv often installs Python in
// a home directory that other users can't read.
func newDPark(ctx context.Context, dir string) (*dpark, error) {
	const findPython = `for p in python3.6 "${PYENV_ROOT:-$HOME/.pyenv}"/versions/3.6.*/bin/python3.6; ` +
		`do "$p" -c 'import sys; print(sys.prefix)' 2>/dev/null && exit; done`
	out, err := exec.CommandContext(ctx, "sh", "-c", findPython).Output()
	prefix := strings.TrimSpace(string(out))
	if err != nil || prefix == "" {
		return nil, errors.New("there is no Python 3.6")
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	// Install the packages once, into a cache that later runs reuse.
	// pymesos 0.3.9 is the last version that is compatible with DPark. Cython 3 can't build DPark.
	cached := filepath.Join(cache, "mezzo", "test", "dpark-0.5.0")
	if _, err := os.Stat(cached); err != nil {
		tmp, err := os.MkdirTemp(filepath.Dir(cached), "packages")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(tmp)
		pip := "PYTHONPATH=" + tmp + " " + prefix + "/bin/python3.6 -m pip install --quiet --target=" + tmp + " "
		if err := runQuietly(ctx, "sh", "-ec", pip+"cython==0.29.37 wheel; "+pip+"dpark==0.5.0 pymesos==0.3.9"); err != nil {
			return nil, err
		}
		if err := os.Rename(tmp, cached); err != nil {
			return nil, err
		}
	}
	d := &dpark{
		python: filepath.Join(dir, "python", "bin", "python3.6"), script: filepath.Join(dir, "squares.py"), home: filepath.Join(dir, "home"),
	}
	packages := filepath.Join(dir, "python", "lib", "python3.6", "site-packages")
	err = runQuietly(ctx, "sh", "-ec", strings.Join([]string{
		fmt.Sprintf("cp -r %s %s/python", prefix, dir),
		fmt.Sprintf("cp -r %s/. %s", cached, packages),
		fmt.Sprintf("cp %s/squares.py %s", sourceDir, dir),
		fmt.Sprintf("mkdir %s", d.home),
		fmt.Sprintf("chown %d %s", nobody, d.home),
		fmt.Sprintf("chmod -R a+rX %s/python", dir),
	}, "; "))
	return d, err
}
