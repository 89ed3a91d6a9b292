package commands

import (
	"os"
	"path/filepath"
	"testing"

	"mezzo/test/harness/native"
)

// testTmp checks that tasks with --host-files have a private /tmp, and can reach the host's /tmp
// through a volume. It is part of TestCommands.
//
// Two concurrent tasks each name a file in /tmp after their PID, as Java does. Both have PID 1 in
// their containers, so the files would collide in a shared /tmp. The tasks wait for each other
// through marker files in sharedDir before they read their file back.
func testTmp(t *testing.T, c *native.Cluster) {
	// The tasks can see this directory because it is outside /tmp: package native defaults TMPDIR to
	// /var/tmp. t.TempDir would not work, because the user "nobody" cannot enter it.
	sharedDir, err := os.MkdirTemp("", "mezzo")
	if err == nil {
		err = os.Chmod(sharedDir, 0o777)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(sharedDir)
	var procs []*process
	for _, names := range [][2]string{{"one", "two"}, {"two", "one"}} {
		self, other := names[0], names[1]
		ownMarker := filepath.Join(sharedDir, self)
		otherMarker := filepath.Join(sharedDir, other)
		script := "echo " + self + " > /tmp/data-$$ && touch " + ownMarker + " || exit; " +
			"while [ ! -e " + otherMarker + " ]; do sleep 0.05; done; " +
			"cat /tmp/data-$$; ls /tmp"
		procs = append(procs, start(t, c, "run", "--host-files", "--init=false", "--user=nobody", "--", "sh", "-c", script))
	}
	// Each task reads back its own name, and finds only its own file in /tmp.
	for i, want := range []string{"one\ndata-1\n", "two\ndata-1\n"} {
		if r := wait(t, procs[i]); r.code != 0 || r.stdout != want {
			t.Errorf("got %+v; want %q", r, want)
		}
	}

	// A volume makes the host's /tmp visible.
	file, err := os.CreateTemp("/tmp", "mezzo")
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(file.Name())
	defer file.Close()
	if r := run(t, c, "run", "--host-files", "-v", "/tmp:/tmp", "--", "ls", file.Name()); r.code != 0 {
		t.Errorf("the host's /tmp as a volume: %+v", r)
	}

	// A volume below /tmp gets its mount point in the private /tmp, not the host's. This volume
	// contains the two marker files.
	if r := run(t, c, "run", "--host-files", "-v", sharedDir+":/tmp/there", "--", "ls", "/tmp/there"); r.stdout != "one\ntwo\n" {
		t.Errorf("a volume below /tmp: %+v", r)
	}
	if _, err := os.Stat(filepath.Join("/tmp", "there")); err == nil {
		t.Error("the volume below /tmp made a directory on the host")
	}
}
