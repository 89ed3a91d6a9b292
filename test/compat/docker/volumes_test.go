package docker

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/test/harness/native"
)

// Parts of operations, in protobuf text format.
const (
	inImage      = `type: DOCKER docker { image: "IMAGE" } `
	onHost       = `type: MESOS `
	reservedDisk = `name: "disk" type: SCALAR scalar { value: 8 } role: "web" reservation { principal: "me" } `
	cpuAndMemory = `resources { name: "cpus" type: SCALAR scalar { value: 0.1 } }
		resources { name: "mem" type: SCALAR scalar { value: 32 } } `
)

// volumeAt returns the persistent volume of the current case as a resource.
func volumeAt(path, mode string) string {
	return fmt.Sprintf(`resources { %s disk { persistence { id: "VOLUME" principal: "me" } volume { container_path: %q mode: %s } } } `,
		reservedDisk, path, mode)
}

func alias(from, to string) string {
	return fmt.Sprintf(`volumes { host_path: %q container_path: %q mode: RW } `, from, to)
}

func sandboxPath(kind, from, to string) string {
	return fmt.Sprintf(`volumes { container_path: %q mode: RW source { type: SANDBOX_PATH sandbox_path { type: %s path: %q } } } `,
		to, kind, from)
}

// shellTask returns the fields of a task that runs script, and fails if any command of it does.
func shellTask(container, script string) string {
	return fmt.Sprintf(`container { %s } command { value: %q } `, container, "set -ex; cd $MESOS_SANDBOX; "+script)
}

func single(task string) string {
	return `type: LAUNCH launch { task_infos { ` + cpuAndMemory + task + ` } }`
}

func group(executor string, tasks ...string) string {
	text := `type: LAUNCH_GROUP launch_group { executor { type: DEFAULT executor_id { value: "VOLUME" } ` + cpuAndMemory +
		`resources { name: "disk" type: SCALAR scalar { value: 1 } } ` + executor + ` } task_group { `
	for _, task := range tasks {
		text += `tasks { ` + cpuAndMemory + task + ` } `
	}
	return text + `} }`
}

// withVolume performs a launch that uses the persistent volume id. If createAt is not empty, it first creates
// the volume with that container path. It returns the first status of the last task that has the state
// until, or is terminal.
func (f *framework) withVolume(t *testing.T, id, createAt, launch string, until v1.TaskState) *v1.TaskStatus {
	t.Helper()
	texts := []string{launch}
	if createAt != "" {
		texts = []string{`type: RESERVE reserve { resources { ` + reservedDisk + ` } }`,
			`type: CREATE create { volumes` + strings.TrimPrefix(volumeAt(createAt, "RW"), "resources") + ` }`, launch}
	}
	var ops []*v1.Offer_Operation
	for _, text := range texts {
		op := &v1.Offer_Operation{}
		text = strings.NewReplacer("IMAGE", f.cluster.Image, "VOLUME", id).Replace(text)
		if err := (prototext.UnmarshalOptions{AllowPartial: true}).Unmarshal([]byte(text), op); err != nil {
			t.Fatal(err)
		}
		ops = append(ops, op)
	}
	last := ops[len(ops)-1]
	o := f.client.AwaitOffer(t, func(o *v1.Offer) bool {
		hasVolume := slices.ContainsFunc(o.GetResources(), func(r *v1.Resource) bool { return r.GetDisk().GetPersistence().GetId() == id })
		return schedulertest.Sum([]*v1.Offer{o}, "cpus") > 1 && (hasVolume || createAt != "")
	})
	var taskID string
	for _, task := range slices.Concat(last.GetLaunch().GetTaskInfos(), last.GetLaunchGroup().GetTaskGroup().GetTasks()) {
		f.n++
		taskID = fmt.Sprintf("task%d.", f.n)
		task.Name, task.TaskId, task.AgentId = proto.String(taskID), &v1.TaskID{Value: proto.String(taskID)}, o.GetAgentId()
	}
	if x := last.GetLaunchGroup().GetExecutor(); x != nil {
		x.FrameworkId = f.client.FrameworkID()
	}
	f.client.Perform(t, []*v1.Offer{o}, ops...)
	s := f.client.AwaitFirst(t, taskID, until)
	if cameTooLate(s) {
		return f.withVolume(t, id, createAt, launch, until)
	}
	return s
}

// volumeCase is a series of launches that use one new persistent volume.
type volumeCase struct {
	name     string
	launches []string
	file     string // must be in the volume afterwards
	refusal  string // part of the message with which the last launch fails; empty: all must finish
}

// volumeCases returns the cases of TestVolumes. url serves a file. The image has a user "app".
func volumeCases(url string) []volumeCase {
	data := volumeAt("data", "RW")
	with := func(container, script string) string { return single(data + shellTask(container, script)) }
	fetching := func(dest, launch string) string {
		return strings.Replace(launch, "command {", fmt.Sprintf(`command { uris { value: %q output_file: %q }`, url, dest), 1)
	}
	const secret = `volumes { container_path: "/key" mode: RO source { type: SECRET secret { type: VALUE value { data: "x" } } } }`
	driver := `type: DOCKER docker { image: "IMAGE" volume_driver: "local" } ` + alias("named", "/n") + alias("data", "/db")
	return []volumeCase{
		{name: "Marathon's recipe", file: "row", launches: []string{with(inImage+alias("data", "/db"), "touch /db/row")}},
		{name: "host files", file: "a/row", launches: []string{with(onHost+alias("data/a", "db"), "touch db/row")}},
		{name: "chain of subpaths", file: "a/b/row", launches: []string{
			with(inImage+sandboxPath("SELF", "link/b", "/db")+alias("./data/a/", "link"), "touch /db/row"),
		}},
		{name: "directory above the volume", file: "row", launches: []string{
			single(volumeAt("all/data", "RW") + shellTask(inImage+alias("all", "/all"), "touch /all/data/row")),
		}},
		{name: "inner mounts first", file: "row", launches: []string{
			with(`type: DOCKER docker { image: "IMAGE" parameters { key: "tmpfs" value: "/a/t" } } `+alias("data", "/a/db")+alias("a", "/a"),
				"touch /a/db/row /a/t/x; test ! -e a/t/x"),
		}},
		{name: "filled from the image once", file: "app/row", launches: []string{
			with(inImage+alias("data", "/home"), "su app -c 'touch /home/app/row'; chmod 700 /home/app"),
			with(inImage+alias("data", "/home"), "test $(stat -c %a /home/app) = 700"),
		}},
		{name: "owner from the image", file: "sub/row", launches: []string{
			with(inImage+alias("data/sub", "/home/app"), "su app -c 'touch /home/app/row'"),
		}},
		{name: "absolute path", file: "row", launches: []string{single(volumeAt("/db", "RW") + shellTask(inImage, "touch /db/row"))}},
		{name: "read-only", launches: []string{single(volumeAt("data", "RO") + shellTask(inImage+alias("data", "/db"), "! touch /db/row"))}},
		{name: "volume driver", file: "row", launches: []string{with(driver, "touch /n/row"), with(driver, "cp /n/row /db")}},
		{name: "Marathon's pod", file: "a/row", launches: []string{
			group(data, shellTask(inImage+sandboxPath("PARENT", "data", "/db"), "mkdir /db/a; touch /db/a/first")),
			group(data, shellTask(inImage+sandboxPath("PARENT", "data/a", "/db"), "cp /db/first /db/row")),
		}},
		{name: "fetched file", file: "a/seed", launches: []string{fetching("data/a/seed", with(inImage, "grep -q seed data/a/seed"))}},
		{name: "fetched file as a source", launches: []string{
			fetching("a/conf", with(inImage+alias("a/conf", "/etc/conf")+alias("new", "/new"), "grep -q seed /etc/conf; touch /new/x")),
			fetching("conf", with(onHost+alias("conf", "etc/conf"), "grep -q seed etc/conf; touch /tmp/x")),
		}},
		{name: "dropping to a user", file: "sub/row", launches: []string{fetching("conf", with(inImage+secret,
			"mkdir data/sub; chown app data/sub; su app -c 'ls && cat conf /key >/dev/stdout && touch data/sub/row'"))}},
		{name: "owner and mode stay", launches: []string{
			with(inImage, "chown 70:71 data; chmod 700 data"), with(inImage, "test $(stat -c %u:%g:%a data) = 70:71:700"),
		}},
		{name: "first user owns it", file: "a/row", launches: []string{
			with(`type: DOCKER docker { image: "IMAGE" parameters { key: "user" value: "app" } } `+alias("data/a", "/db"), "touch data/x /db/row"),
		}},
		{name: "symlink as subpath", refusal: "leads out of its volume", launches: []string{
			with(inImage, "ln -s .. data/up"), with(inImage+alias("data/up", "/db"), "true"),
		}},
		{name: "symlink under a fetched file", refusal: "escapes", launches: []string{
			with(inImage, "ln -s .. data/up"), fetching("data/up/seed", with(inImage, "true")),
		}},
		{name: "cycle", refusal: "leads back to itself", launches: []string{with(inImage+alias("a", "b")+alias("b", "a"), "true")}},
		{name: "custom executor", refusal: "move it to executor.resources", launches: []string{
			single(data + `executor { executor_id { value: "x" } command { value: "true" } ` + cpuAndMemory + `}`),
		}},
		{name: "volume of another task", refusal: "volume of another task", launches: []string{
			group("", data+shellTask(inImage, "true"), shellTask(inImage+sandboxPath("PARENT", "data", "/db"), "true")),
		}},
		{name: "volume of a group and its task", launches: []string{
			group(data+`container { `+onHost+secret+` }`, shellTask(inImage+secret, "grep x /key")),
		}},
		{name: "container of a group", refusal: "move the volumes to the tasks", launches: []string{
			group(`container { `+onHost+alias("a", "b")+` }`, shellTask(inImage, "true")),
		}},
	}
}

// TestVolumes checks that what a task writes to a declared volume ends up in that volume, or that the launch
// is refused.
func TestVolumes(t *testing.T) {
	c := native.Start(t, "--allocation_interval=50ms")
	f := subscribe(t, c, "me")
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "seed") }))
	defer web.Close()
	work := filepath.Join(c.Dir, "w", "agent0")
	for i, tc := range volumeCases(web.URL + "/file") {
		t.Run(tc.name, func(t *testing.T) {
			id, createAt := fmt.Sprint("v", i), "data"
			if tc.name == "absolute path" {
				createAt = "/db"
			}
			for j, launch := range tc.launches {
				s := f.withVolume(t, id, createAt, launch, v1.TaskState_TASK_FINISHED)
				createAt = ""
				wantRefusal := tc.refusal != "" && j == len(tc.launches)-1
				if wantRefusal && !strings.Contains(s.GetMessage(), tc.refusal) || !wantRefusal && s.GetState() != v1.TaskState_TASK_FINISHED {
					logs, _ := c.Command(t.Context(), "logs", s.GetTaskId().GetValue()).CombinedOutput()
					t.Fatalf("launch %d: %s: %s\n%s", j, s.GetState(), s.GetMessage(), logs)
				}
			}
			if _, err := os.Stat(filepath.Join(work, "volumes", "roles", "web", id, tc.file)); err != nil {
				t.Error(err)
			}
		})
	}
	t.Run("files API", func(t *testing.T) {
		launch := single(volumeAt("data", "RW") + shellTask(inImage, "exec sleep 600"))
		s := f.withVolume(t, "read", "data", launch, v1.TaskState_TASK_RUNNING)
		if err := os.WriteFile(filepath.Join(work, "volumes", "roles", "web", "read", "row"), []byte("kept"), 0o600); err != nil {
			t.Fatal(err)
		}
		var answer struct{ Data string }
		err := c.Get(t.Context(), fmt.Sprintf("http://%s/files/read?offset=0&path=/frameworks/%s/executors/%s/runs/latest/data/row",
			c.Agents[0], f.client.FrameworkID().GetValue(), s.GetTaskId().GetValue()), &answer)
		if err != nil || answer.Data != "kept" {
			t.Errorf("read %q, %v", answer.Data, err)
		}
	})
}
