package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/usage"
	"mezzo/client/scheduler"
	"mezzo/internal/testenv"
	"mezzo/test/e2e/cluster"
)

// TestWideArray runs more tasks of one team at a time than a subnet has addresses, and than a user has kernel keys. It deploys a
// service beside them. Each element waits for a line from a named pipe.
func TestWideArray(t *testing.T) {
	testenv.Long(t)
	const count, width, dir = 400, 260, "/var/tmp/mezzo-e2e-wide"
	s := setup(t)
	mezzo := func(args ...string) {
		t.Helper()
		if r := s.mezzo(t, args...); r.code != 0 {
			t.Fatalf("mezzo %v: %+v", args, r)
		}
	}
	s.sh(t, fmt.Sprintf("rm -rf %s; mkdir -m777 %[1]s; cd %[1]s; mkfifo -m666 gate; : >began; chmod 666 began", dir))
	// While this process has the pipe open, the elements block in their reads.
	if _, err := s.node.Start(t.Context(), cluster.Command{Args: []string{"sh", "-c", "exec sleep 1d 3<>" + dir + "/gate"}}); err != nil {
		t.Fatal(err)
	}
	began := func() int { return len(strings.Fields(s.sh(t, "cat "+dir+"/began"))) }
	await := func(goal int) {
		for done := began(); done < goal; done = began() {
			s.await(t, "another element has begun", func(c *usage.Cluster) *usage.TaskUsage {
				if began() > done {
					return &usage.TaskUsage{}
				}
				return nil
			})
		}
	}
	mezzo("run", "--detach", "--name=wide", "--image="+plainImage, "--array="+strconv.Itoa(count), "--parallel="+strconv.Itoa(width),
		"--cpus=0.005", "--mem=3", "--mem-limit=32", "--network=mezzo", "-v", dir+":/shared",
		"--", "sh", "-c", "echo $MEZZO_ARRAY_INDEX >>/shared/began; read line </shared/gate")
	await(width)

	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(`
name: beside
services:
  app:
    image: `+plainImage+`
    command: sleep 1d
    deploy: {resources: {reservations: {cpus: "0.5", memory: 32m}}}
`), 0o644); err != nil {
		t.Fatal(err)
	}
	mezzo("up", "-f", file)
	mezzo("down", "beside")

	s.sh(t, fmt.Sprintf("yes '' | head -n %d >%s/gate", count, dir))
	await(count)
	mezzo("queue", "wait", "wide")
	if programs := began(); programs != count {
		t.Errorf("%d programs have begun, want %d", programs, count)
	}
	all, err := s.usage(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, task := range all.GetTasks() {
		if state := task.GetState(); strings.HasPrefix(task.GetName(), "wide") && scheduler.Ended(state) && state != v1.TaskState_TASK_FINISHED {
			t.Errorf("%s has ended with %v", task.GetTaskId().GetValue(), state)
		}
	}
}
