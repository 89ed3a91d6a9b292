package cluster

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// validFile is a cluster file for two nodes that are 5 times slower than real hardware.
const validFile = `{
  "netns": "ns", "host": "10.0.0.1", "slow": 5,
  "nodes": [
    {"name": "n1", "address": "10.0.0.11", "ssh": "10.0.0.11:22", "user": "root", "key": "/k"},
    {"name": "n2", "address": "10.0.0.12", "ssh": "10.0.0.12:22", "user": "root", "key": "/k"}
  ]
}`

// TestParse checks that a valid cluster file yields its nodes and its slowdown factor.
func TestParse(t *testing.T) {
	c, err := parse([]byte(validFile))
	if err != nil {
		t.Fatal(err)
	}
	if c.Node("n2") != c.Nodes[1] || c.Node("n3") != nil {
		t.Error("Node does not find nodes by name")
	}
	if got, want := c.ScaleTimeout(2*time.Second), 10*time.Second; got != want {
		t.Errorf("ScaleTimeout(2s) = %v, want %v", got, want)
	}
}

// TestParseRefuses checks that invalid cluster files are rejected. Each case replaces one substring
// of validFile.
func TestParseRefuses(t *testing.T) {
	for name, change := range map[string][2]string{
		"not JSON":          {"{", "["},
		"no slow":           {`"slow": 5,`, ``},
		"slow below 1":      {`"slow": 5`, `"slow": 0.5`},
		"same names":        {`"n2"`, `"n1"`},
		"no name":           {`"n2"`, `""`},
		"null node":         {`"nodes": [`, `"nodes": [null,`},
		"address not an IP": {`"10.0.0.12"`, `"host"`},
		"ssh without port":  {`"10.0.0.12:22"`, `"10.0.0.12"`},
		"no user":           {`"root"`, `""`},
		"no key":            {`"/k"`, `""`},
	} {
		if _, err := parse([]byte(strings.Replace(validFile, change[0], change[1], 1))); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

// FuzzParse checks that a file that parse accepts is still accepted after it is re-encoded.
func FuzzParse(f *testing.F) {
	f.Add([]byte(validFile))
	f.Add([]byte(`{"slow":1,"nodes":[null]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := parse(b)
		if err != nil {
			return
		}
		again, err := json.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := parse(again); err != nil {
			t.Errorf("%s: rejected after re-encoding: %v", b, err)
		}
	})
}

// TestSaveAndLoad checks that Load reads what Save wrote, and reports a missing file as
// fs.ErrNotExist.
func TestSaveAndLoad(t *testing.T) {
	root := t.TempDir()
	c, err := parse([]byte(validFile))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Save(root); err != nil {
		t.Fatal(err)
	}
	t.Setenv(EnvFile, filepath.Join(root, File))
	loaded, err := Load()
	if err != nil {
		t.Fatal(err)
	}
	if len(loaded.Nodes) != 2 || loaded.Netns != "ns" || loaded.Nodes[1].SSH != "10.0.0.12:22" {
		t.Errorf("loaded %+v", loaded)
	}
	t.Setenv(EnvFile, filepath.Join(root, "missing"))
	if _, err := Load(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v, want fs.ErrNotExist", err)
	}
}

// TestQuote checks that a real shell splits the result of Quote into the original arguments.
func TestQuote(t *testing.T) {
	args := []string{"", "a b", "it's", `$HOME "x" \`, "new\nline", "*"}
	out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '%s\\0' "+Quote(args...)).Output()
	if err != nil {
		t.Fatal(err)
	}
	if want := strings.Join(args, "\x00") + "\x00"; string(out) != want {
		t.Errorf("the shell read %q, want %q", out, want)
	}
}

// TestPIDLine checks that pidLine parses a process ID that is split across writes, forwards the
// remaining output, and rejects a first line that is not a number.
func TestPIDLine(t *testing.T) {
	var rest strings.Builder
	l := &pidLine{found: make(chan int, 1), rest: &rest}
	for _, s := range []string{"4", "2\nout", "put\n"} {
		if n, err := l.Write([]byte(s)); n != len(s) || err != nil {
			t.Fatalf("Write(%q) = %d, %v", s, n, err)
		}
	}
	if pid := <-l.found; pid != 42 || rest.String() != "output\n" {
		t.Errorf("pid %d, rest %q; want 42 and the second line", pid, rest.String())
	}
	bad := &pidLine{found: make(chan int, 1)}
	if _, err := bad.Write([]byte("Welcome!\n")); err == nil {
		t.Error("no error for a line that is not a pid")
	}
}

// TestLine checks that the shell line of a Command applies its Env and Dir.
func TestLine(t *testing.T) {
	c := Command{Args: []string{"sh", "-c", `echo "$A" "$PWD"`}, Env: []string{"A=b c"}, Dir: "/"}
	out, err := exec.CommandContext(t.Context(), "sh", "-c", c.line()).Output()
	if err != nil {
		t.Fatal(err)
	}
	// The first line of output is the shell's process ID.
	if _, rest, _ := strings.Cut(string(out), "\n"); rest != "b c /\n" {
		t.Errorf("printed %q after the pid", rest)
	}
}
