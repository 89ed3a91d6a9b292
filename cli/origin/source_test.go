package origin

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/api/mezzo/services"
)

// TestStaleClone deploys from two real clones of one repository.
func TestStaleClone(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git")
	}
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	ctx, ann, bob, ci := t.Context(), t.TempDir(), t.TempDir(), t.TempDir()
	git := func(dir string, args ...string) {
		t.Helper()
		if _, ok := gitIn(ctx, dir, append([]string{"-c", "user.name=x", "-c", "user.email=x@example.com"}, args...)...); !ok {
			t.Fatalf("git %v has failed", args)
		}
	}
	expect := func(dir string, running services.Source, want string) {
		t.Helper()
		got := Staleness(ctx, dir, SourceOf(ctx, dir), &services.Release{Number: 2, User: "ann", Source: running})
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("got the warning %q, want one with %q", got, want)
		}
	}
	git(ann, "init", "-q")
	if got := SourceOf(ctx, ann); got != (services.Source{}) {
		t.Errorf("a checkout without a commit has the source %+v", got)
	}
	git(ann, "commit", "--allow-empty", "-qm", "first")
	first := SourceOf(ctx, ann)
	git(bob, "clone", "-q", ann, ".")
	git(ann, "commit", "--allow-empty", "-qm", "fix")
	fix := SourceOf(ctx, ann)

	expect(ann, first, "")
	expect(bob, fix, "does not know")
	git(bob, "fetch", "-q")
	expect(bob, fix, "not an ancestor")
	git(bob, "pull", "-q")
	expect(bob, fix, "")
	expect(bob, services.Source{Commit: "--output=x"}, "")

	// A shallow clone learns its history from its remote.
	git(ann, "commit", "--allow-empty", "-qm", "third")
	git(ci, "clone", "-q", "--depth=1", "file://"+ann, ".")
	git(ann, "commit", "--allow-empty", "-qm", "fourth")
	expect(ci, first, "")
	expect(ci, SourceOf(ctx, ann), "not an ancestor")
	if commits, _ := gitIn(ctx, ci, "rev-list", "--all", "--count"); commits != "1" {
		t.Errorf("the shallow clone now has %s commits", commits)
	}
	git(ci, "remote", "remove", "origin")
	expect(ci, fix, "") // its parent
	expect(ci, first, "shallow")

	// A new message loses no change.
	if err := os.WriteFile(filepath.Join(ann, "file"), []byte("text\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	git(ann, "add", "file")
	git(ann, "commit", "-qm", "typo")
	typo := SourceOf(ctx, ann)
	git(ann, "commit", "--amend", "-qm", "type")
	expect(ann, typo, "")
	// Nor does a correction of the deployed commit.
	if err := os.WriteFile(filepath.Join(ann, "file"), []byte("corrected\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	git(ann, "commit", "--amend", "-qam", "type")
	expect(ann, typo, "")
	git(ann, "reset", "-q", "--hard", "HEAD~")
	expect(ann, typo, "not an ancestor")

	if err := os.WriteFile(filepath.Join(bob, "new"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := SourceOf(ctx, bob); fix.Dirty || !got.Dirty || got.Commit != fix.Commit {
		t.Errorf("got the sources %+v and %+v, want the same commit, and only the second with changes", fix, got)
	}
}
