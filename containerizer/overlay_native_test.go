package containerizer_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/containerizer"
	"mezzo/internal/bundle"
	"mezzo/internal/testenv"
)

// TestUploadedDirectory runs one script in the uploaded directory of different containers. The script compares inode numbers, because
// mv copies a directory that it can't rename.
func TestUploadedDirectory(t *testing.T) {
	b := newMappedTestbed(t)
	defer b.wantNothingLeft(t)
	const script = `stat -c '%u %Y' kept d/f; inode=$(stat -c %i d/f); echo new >>changed; rm removed; mv d out; ` +
		`[ $inode = $(stat -c %i out/f) ] && cat changed out/f`
	volume := func(s *containerizer.Spec) {
		s.Mounts = []containerizer.Mount{{Source: t.TempDir(), Target: s.WorkingDir + "/sub/volume"}}
	}
	for _, tt := range []struct {
		name, user string
		edit       func(*containerizer.Spec)
		subdir     string // is added to the upload
		wantCopy   bool
	}{
		{name: "root"},
		{name: "another user, with a volume inside", user: "1234", edit: volume},
		{name: "the host's users", user: "1234", edit: func(s *containerizer.Spec) { s.Tenant = "" }},
		{name: "no image, with a volume inside", user: "1234", edit: func(s *containerizer.Spec) {
			s.Image, s.WorkingDir = "", s.Sandbox
			volume(s)
		}},
		{name: "no image", edit: func(s *containerizer.Spec) { s.Image, s.WorkingDir = "", s.Sandbox }},
		{name: "a long path", subdir: strings.Repeat("long/", 60), wantCopy: true},
		{name: "the sandbox is a volume too", wantCopy: true, edit: func(s *containerizer.Spec) {
			s.Mounts, s.WorkingDir = []containerizer.Mount{{Source: s.Sandbox, Target: "/again"}}, "/again"
		}},
		{name: "the sandbox is on another disk", user: "1234", wantCopy: true, edit: func(s *containerizer.Spec) {
			s.Sandbox = testenv.SmallDisk(t, 8)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := b.spec(t, `grep " $PWD overlay " /proc/mounts >&2; `+script)
			s.User, s.WorkingDir = tt.user, containerizer.SandboxPath
			b.upload(t, &s, "mkdir -p d sub/"+tt.subdir+"; echo f >d/f; echo old >changed; touch -d @1000000000 kept removed d/f")
			if tt.edit != nil {
				tt.edit(&s)
			}
			end, stdout, stderr := b.run(t, s)
			uid := max(tt.user, "0")
			if want := fmt.Sprintf("%s 1000000000\n%[1]s 1000000000\nold\nnew\nf\n", uid); end.Code != 0 || end.LacksFiles || stdout != want {
				t.Errorf("got %+v, %q and %q, want %q", end, stdout, stderr, want)
			}
			want := fmt.Sprintf("changed %s\nout/f %[1]s\n", uid)
			if isCopy := !strings.Contains(stderr, " overlay "); isCopy != tt.wantCopy {
				t.Errorf("the task has a copy: %t; its mount is %q", isCopy, stderr)
			}
			if got := shellIn(t, s.Sandbox, `find . ! -type d ! -name '*std*' -printf '%P %U\n' | sort`); got != want {
				t.Errorf("the sandbox has %q, want %q", got, want)
			}
		})
	}

	t.Run("a process sees rotated output", func(t *testing.T) {
		s := b.spec(t, "sleep 1000")
		b.upload(t, &s, ":")
		if _, err := b.Launch(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		read := containerizer.ExecSpec{Shell: true, Value: "cat " + containerizer.SandboxPath + "/stdout"}
		b.exec(t, s, read)
		shellIn(t, s.Sandbox, "mv stdout stdout.1; echo new >stdout")
		got := b.exec(t, s, read)
		if err := b.Destroy(t.Context(), s.ID); err != nil || strings.TrimSpace(got) != "new" {
			t.Errorf("got %q, %v", got, err)
		}
	})

	t.Run("a renamed directory can't be completed", func(t *testing.T) {
		s := b.spec(t, "cd "+containerizer.SandboxPath+"; mv d out; sleep 1000")
		b.upload(t, &s, "mkdir d; touch d/f")
		if _, err := b.Launch(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, "the task has renamed it", func() bool { _, err := os.Stat(s.Sandbox + "/out"); return err == nil })
		shellIn(t, b.dir, "rm -r state/bundles/trees/*")
		signalErr := b.Signal(t.Context(), s.ID, 9)
		end, err := b.Wait(t.Context(), s.ID)
		if err := errors.Join(signalErr, err, b.Destroy(t.Context(), s.ID)); err != nil || !end.LacksFiles {
			t.Errorf("got %+v, %v", end, err)
		}
	})
	if left, _ := filepath.Glob(b.dir + "/state/inputs/*"); len(left) > 0 {
		t.Errorf("left: %q", left)
	}
}

// upload gives s the directory that a script makes.
func (b *testbed) upload(t *testing.T, s *containerizer.Spec, script string) {
	t.Helper()
	project := t.TempDir()
	shellIn(t, project, script)
	files, err := bundle.ScanProject(project, bundle.ProjectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	layers, err := files.Layers(1)
	if err != nil {
		t.Fatal(err)
	}
	s.Directory = layers[0].Digest
	b.GetBundlesFrom(containerizer.UploadFunc(layers[0].Write))
}

func shellIn(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}
