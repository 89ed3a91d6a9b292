package services

import (
	"errors"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"mezzo/access/site/sitetest"
)

// TestQueue runs a pipeline as a member of a closed cluster: an array with a flaky element, and the jobs that wait for it.
func TestQueue(t *testing.T) {
	t.Parallel()
	c := startWithSite(t, sitetest.New(t).File)
	ann := c.add("ann", "in the team default")
	ann.Must(t, "image", "push", strings.TrimPrefix(c.Image, "file://"), "box")
	run := func(script string, flags ...string) string {
		t.Helper()
		args := append([]string{"run", "--network=none", "--kill-grace=1h", "-q", "-v", "work:/work"}, flags...)
		return ann.Must(t, append(args, "upload://box", "sh", "-ec", script)...)
	}
	wantExit := func(code int, text, id string) {
		t.Helper()
		out, _, err := ann.Run(t, "queue", "wait", id)
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != code || !strings.Contains(out, text) {
			t.Errorf("the wait for %s ends with %v and %q; want code %d and %q", id, err, out, code, text)
		}
	}

	gate := run("sleep 100000", "-d", "--name=gate", "--wait=1h")
	// The mkdir fails if two elements run at one time. Element 1 fails at its first try.
	squares := run(`cd /work; mkdir lock; i=$MEZZO_ARRAY_INDEX; echo "try $i of $MEZZO_ARRAY_COUNT" >>tries
		if test $i = 1 && mkdir failed; then rmdir lock; exit 3; fi
		echo $((i*i)) >square$i; rmdir lock`, "-d", "--name=squares", "--array=4", "--parallel=1", "--retries=1", "--after-any="+gate)
	strict := run("touch /work/wrong", "-d", "--after="+squares)
	late := run("touch /work/wrong", "-d", "--after="+gate, "--expire=1ms")
	wantExit(125, "has not started within 1ms", late)
	ann.Succeeds(t, "waits for the end of "+gate+"; of 4: 0 succeeded", "queue")
	c.until(ann, "waits for the end of "+squares, "ps")
	if ps := ann.Must(t, "ps"); !regexp.MustCompile(`^TASK .* USER .*\n` + gate + ` +RUNNING .* ann .*\n` + squares +
		` +WAITING .* ann +4 elements: `).MatchString(ps) {
		t.Errorf("ps must list the running task first, and then the array as one row:\n%s", ps)
	}

	ann.Succeeds(t, "KILLED", "kill", "squares.2")
	ann.Must(t, "queue", "kill", gate)
	wantExit(1, "1 of 4 elements did not succeed, such as "+squares+".2", squares)
	wantExit(125, "needs "+squares+" to succeed", strict)
	ann.Succeeds(t, "FINISHED", "queue", "wait", squares+".1")
	got := run("cd /work; sort tries; cat square*; test ! -e wrong", "--after="+squares+".3", "--priority=3")
	if want := "try 0 of 4\ntry 1 of 4\ntry 1 of 4\ntry 3 of 4\n0\n1\n9"; got != want {
		t.Errorf("the elements have written %q; want %q", got, want)
	}

	// The task of a retry has its own output, and the job's ID means that task.
	again := run("mkdir /work/once && exit 3; echo second try; sleep 100000", "-d", "--retries=5")
	c.until(ann, "second try", "logs", again+"~2")
	ann.Succeeds(t, "second try", "logs", again)
	ann.Must(t, "kill", again)
	wantExit(143, "KILLED", again+"~2")

	ann.Fails(t, "--detach", "run", "--array=2", "upload://box", "true")
	ann.Succeeds(t, "needs "+squares+" to succeed", "queue", strict)
	ann.Fails(t, "needs "+squares+" to succeed", "logs", strict)
	c.root.Must(t, "team", "add", "other")
	mal := c.add("mal", "", "--team=other")
	mal.Fails(t, "default", "queue", "--team=default")

	// The watch of an element that is no job yet ends with its array.
	large := run("true", "-d", "--name=large", "--array=100000", "--hold")
	waited := make(chan struct{})
	go func() {
		defer close(waited)
		wantExit(137, "killed before it started", "large.77777")
	}()
	ann.Fails(t, "`mezzo queue kill "+large+"`", "kill", "larg")
	ann.Succeeds(t, "KILLED", "kill", large+".50000")
	ann.Fails(t, large+".99999: has not started yet", "logs", "large.99999")
	ann.Succeeds(t, `"failed_count": 1,`, "queue", "-o", "json")
	ann.Must(t, "queue", "kill", "large")
	<-waited
	wantExit(1, "100000 of 100000 elements", large)

	// A job on hold is changed and released by its name. Its log has all tasks, also those that start later.
	frames := run(`echo one $MEZZO_ARRAY_INDEX; echo two; test $MEZZO_ARRAY_INDEX != 1`, "-d", "--name=frames", "--array=3", "--hold")
	ann.Succeeds(t, "`mezzo queue release "+frames+"`: ann has put it on hold", "queue")
	mal.Fails(t, "no job", "queue", "release", "frames")
	mal.Fails(t, "default", "queue", "release", "--team=default", frames)
	ann.Succeeds(t, "CHANGED", "queue", "change", "--parallel=1", "--retries=1", "--mem=48", "frames")
	ann.Succeeds(t, "RELEASED", "queue", "release", "frames.0")
	ann.Succeeds(t, `"mem_mb": 48`, "queue", "wait", "-o", "json", "frames.0")
	run("true", "-d", "--name=between", "--hold")
	ann.Must(t, "queue", "change", "--after=between", "frames")
	ann.Must(t, "queue", "release", "frames", "between")
	followed := ann.Must(t, "logs", "-f", "frames")
	for _, line := range []string{"frames.0 | one 0", "frames.1 | one 1", "frames.2 | one 2"} {
		if !strings.Contains(followed, line) {
			t.Errorf("logs -f lacks %q:\n%s", line, followed)
		}
	}
	for flag, want := range map[string]string{
		"--tail=1": "frames.0 | two\nframes.1 | two\nframes.2 | two", "--failed": "frames.1 | one 1\nframes.1 | two",
		"--previous": "frames.1 | one 1\nframes.1 | two",
	} {
		if got := ann.Must(t, "logs", flag, "frames"); got != want {
			t.Errorf("logs %s prints %q; want %q", flag, got, want)
		}
	}
	ann.Succeeds(t, "one 2", "logs", "frames.2")
	// All elements have the array's name, but the earlier tasks of an element are only its own.
	ann.Fails(t, "ended before it", "logs", "--previous", "frames.2")
	if got, want := ann.Must(t, "logs", "--since=1h", "frames.2"), "one 2\ntwo"; got != want {
		t.Errorf("logs --since of an element prints %q; want %q", got, want)
	}
	ann.Succeeds(t, "one 1", "logs", "--previous", "frames.1")

	// A member may hold a job that has more powers, but can't decide when or how it runs.
	c.root.Must(t, "run", "-dq", "--team=default", "--network=none", "--name=mighty", "--cpus=1000", "--wait=0s", "--privileged",
		"upload://box", "true")
	ann.Succeeds(t, "ON HOLD", "queue", "hold", "root/mighty")
	ann.Fails(t, "has that host permission", "queue", "release", "root/mighty")
	ann.Fails(t, "has that host permission", "queue", "change", "--cpus=1", "root/mighty")
	c.root.Succeeds(t, "RELEASED", "queue", "release", "--team=default", "mighty")
	ann.Must(t, "queue", "kill", "root/mighty")
	ann.Fails(t, "has that host permission", "queue", "retry", "root/mighty")

	// Element 3 fails once. The retry runs only that one, and then the job that was dropped.
	odd := run(`cd /work; i=$MEZZO_ARRAY_INDEX; echo $i >>odd; test $i != 3 || ! mkdir odd-failed`,
		"-d", "--name=odd", "--array=1-5:2", "--hold") // It must not fail before its dependent is submitted.
	sum := run("sort /work/odd | xargs echo ran", "-d", "--after="+odd)
	ann.Succeeds(t, "RELEASED", "queue", "release", odd)
	wantExit(125, "needs "+odd+" to succeed", sum)
	ann.Succeeds(t, "did not succeed, such as "+odd+".3", "queue", "history", "odd", "--failed")
	if page := ann.Must(t, "queue", "odd", "--limit=1"); !regexp.MustCompile(`(?s)Command: .* 'cd /work; .*x\] 2 of 3 succeeded, 1 failed.*` +
		`DETAILS\n` + odd + `\.3 [^\n]+\n` + odd + `\.1 [^\n]+\n\n.*PEAK MEM`).MatchString(page) {
		t.Errorf("the array's page must show its command, its progress, and its failure first:\n%s", page)
	}
	mal.Fails(t, "default", "queue", odd, "--team=default")
	mal.Fails(t, "default", "queue", "history", "--team=default")
	mal.Fails(t, "default", "queue", "retry", odd, "--team=default")
	ann.Succeeds(t, sum, "queue", "retry", "odd")
	ann.Succeeds(t, "'cd /work; ", "queue", "odd")
	ann.Succeeds(t, "FINISHED", "queue", "wait", sum)
	ann.Succeeds(t, "ran 1 3 3 5", "logs", sum)
	ann.Succeeds(t, "FINISHED", "queue", "wait", "odd.3")
	ann.Fails(t, "has succeeded", "queue", "retry", odd)
}

// TestQueueMistakes checks that each common mistake gets an answer that leads to the fix.
func TestQueueMistakes(t *testing.T) {
	t.Parallel()
	c := startWithSite(t, sitetest.New(t).File)
	ann := c.add("ann", "in the team default")
	ann.Must(t, "image", "push", strings.TrimPrefix(c.Image, "file://"), "box")
	for flag, want := range map[string]string{
		"--array=0": "at least 1", "--gang=0": "at least 1", "--array=0-9%2": "--array 100 --parallel 10", "--priority=high": "a whole number",
		"--timeout=01:00:00": "such as 90s", "--ntasks=2": "use --gang", "--priorty=1": "did you mean --priority?",
	} {
		ann.Fails(t, want, "run", "-d", "--network=none", flag, "upload://box", "true")
	}
	submit := func(flags ...string) string {
		return ann.Must(t, append(append([]string{"run", "-dq", "--wait=0s", "--network=mezzo"}, flags...), "upload://box", "true")...)
	}
	array, gang := submit("--name=frames", "--array=2", "--cpus=1000"), submit("--name=train", "--gang=2", "--cpus=1000")
	ann.Succeeds(t, array+".1", "queue", "frames")
	ann.Fails(t, array+".INDEX", "exec", array, "true")
	ann.Fails(t, "`mezzo queue kill train`", "kill", "train")
	ann.Fails(t, "frames.INDEX", "exec", "frames", "true")
	ann.Fails(t, "has started", "logs", "frames")
	ann.Fails(t, "name its gang, "+gang, "queue", "hold", "train.0")
	ann.Fails(t, "nothing to change", "queue", "change", "train")
	one, other := submit("--hold"), submit("--hold") // Both have the name of their image.
	ann.Fails(t, one, "queue", "kill", "box")
	ann.Fails(t, other, "kill", "box")
	if out := ann.Must(t, "queue", "kill", "train"); !strings.Contains(out, "\tKILL") {
		t.Errorf("the kill of a gang prints %q", out)
	}
	c.until(ann, "waits for capacity: no agent fits cpus:1000", "queue")
}
