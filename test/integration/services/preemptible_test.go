package services

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/access/site/sitetest"
	"mezzo/internal/testenv"
)

// TestPreemptibleChoice follows docs/guides/preemptible.md. A limit makes jobs wait beside idle capacity, on an agent of any size.
func TestPreemptibleChoice(t *testing.T) {
	t.Parallel()
	c := startWithSite(t, sitetest.New(t).File)
	ann := c.add("ann", "in the team default")
	ann.Must(t, "image", "push", strings.TrimPrefix(c.Image, "file://"), "box")
	c.root.Must(t, "roles", "quota", "set", "default", "--limit=cpus:0.1")
	run := func(flags ...string) (id, notes string) {
		t.Helper()
		args := append([]string{"run", "-d", "--network=none", "--kill-grace=1ms", "--cpus=0.1", "--mem=32"}, flags...)
		id, notes, err := ann.Run(t, append(args, "upload://box", "sleep", "100000")...)
		if err != nil {
			t.Fatalf("run %v: %v\n%s", flags, err, notes)
		}
		return strings.TrimSpace(id), notes
	}
	end := func(id string) {
		ann.Must(t, "queue", "kill", id)
		ann.Fails(t, "", "queue", "wait", id)
	}

	run("--name=owner", "--wait=1h")
	var frames string
	testenv.Until(t, "the submission of an array with retries names the command", func() bool { // It waits only briefly for offers.
		id, notes := run("--array=2", "--retries=2")
		if frames = id; strings.Contains(notes, "idle capacity could start it now: `mezzo queue change --preemptible "+id+"`") {
			return true
		}
		end(id)
		return false
	})
	c.until(ann, "`mezzo queue change --preemptible "+frames+"`", "queue")
	ann.Must(t, "queue", "change", "--preemptible", frames)
	c.until(ann, "on borrowed capacity", "queue", frames)
	c.until(ann, fmt.Sprintf("to make it ordinary: `mezzo queue change --preemptible=false %s`", frames), "queue")
	end(frames)

	ann.Fails(t, "update_quotas", "queue", "defaults", "--preemptible")
	c.root.Must(t, "queue", "defaults", "--team=default", "--preemptible")
	ann.Succeeds(t, "new detached jobs are preemptible", "queue", "defaults")
	guest, notes := run("--wait=1h")
	if !strings.Contains(notes, "the default of its team") {
		t.Errorf("the submission does not say why the job is preemptible:\n%s", notes)
	}
	ann.Succeeds(t, "on borrowed capacity", "queue", guest)
	out, _ := run("--preemptible=false", "--wait=0s")
	end("owner")
	c.until(ann, "RUNNING", "queue", out) // The borrower holds nothing of the limit.
	if _, notes := run("--preemptible", "--disk=1", "--hold"); !strings.Contains(notes, "not preemptible, because it needs disk space") {
		t.Errorf("the submission does not say why the job is ordinary:\n%s", notes)
	}
}
