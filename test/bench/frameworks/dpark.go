package main

import (
	"context"
	"errors"
	"fmt"
	"os"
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

// newDPark copies the installation in MEZZO_TEST_DPARK to dir, and adds the job's script. The copy is needed because the installation
// may be in a home directory that other users can't read.
func newDPark(ctx context.Context, dir string) (*dpark, error) {
	prefix := os.Getenv("MEZZO_TEST_DPARK")
	if prefix == "" {
		return nil, errors.New("MEZZO_TEST_DPARK is not set: set it to an installation as docs/frameworks/dpark.md describes it")
	}
	d := &dpark{
		python: filepath.Join(dir, "python", "bin", "python3.6"), script: filepath.Join(dir, "squares.py"), home: filepath.Join(dir, "home"),
	}
	err := runQuietly(ctx, "sh", "-ec", strings.Join([]string{
		fmt.Sprintf("cp -r %s/. %s/python", prefix, dir),
		fmt.Sprintf("cp %s/squares.py %s", sourceDir, dir),
		fmt.Sprintf("mkdir %s", d.home),
		fmt.Sprintf("chown %d %s", nobody, d.home),
		fmt.Sprintf("chmod -R a+rX %s/python", dir),
	}, "; "))
	return d, err
}
