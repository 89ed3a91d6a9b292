package logins

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	api "mezzo/api/mezzo/views"
	"mezzo/internal/testenv"
)

// view returns an answer of the read API.
func view[T any](t *testing.T, c cluster, a auth, request string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(a.must(t, c.master+api.Path+"/"+request, "")), &v); err != nil {
		t.Fatal(err)
	}
	return v
}

// testViews checks that the read API answers a user's first questions about real tasks, and that each level is
// offered what it may do.
func testViews(t *testing.T, c cluster) {
	admin, users, secrets := c.user(t), map[string]auth{}, map[string]string{}
	for name, level := range map[string]string{"vann": "member", "vbob": "member", "vvi": "viewer", "vop": "operator"} {
		secrets[name] = c.addLogin(t, name, level)
		users[name] = basic(name, secrets[name])
	}
	admin.Must(t, "acl", "allow", "vann", "use_host", "archives", "network") // the image is a file of the host
	defer admin.Must(t, "acl", "rm", "vann", "use_host", "archives", "network")
	owner, ann := c.login(t, "vann", secrets["vann"]), users["vann"]
	watch := func(a auth) *stream { return a.stream(t, c.master+api.Path+"/watch?get=attention&get=tasks", "") }
	anns, bobs := watch(ann), watch(users["vbob"])
	bobs.await(t, `"time"`)

	running := owner.Must(t, "run", "-d", "--name=steady", "--cpus=0.1", "--image="+c.Image, "--", "sleep", "1000")
	defer owner.Must(t, "kill", running)
	owner.Fails(t, "last words", "run", "--name=broken", "--cpus=0.1", "--image="+c.Image, "--", "sh", "-c", "echo last words; exit 3")
	anns.await(t, `"exit_code":3`)

	failed := view[api.List[api.Task]](t, c, ann, "tasks?state=bad").Items
	if len(failed) != 1 || failed[0].ExitCode == nil || *failed[0].ExitCode != 3 || !failed[0].MayReadFiles {
		t.Fatalf("ann's failed tasks: %+v", failed)
	}
	if kinds := view[api.Attention](t, c, ann, "attention?current=true").Kinds; kinds[string(api.FailedTask)] > 0 {
		t.Errorf("a failed one-off job needs attention: %v", kinds)
	}
	testenv.Until(t, "the failed task has its output", func() bool {
		return view[api.TaskDetail](t, c, ann, "task?id="+failed[0].ID).Stdout == "last words\n"
	})
	if d := view[api.TaskDetail](t, c, users["vvi"], "task?id="+failed[0].ID); d.Stdout != "" || d.MayReadFiles || d.Runs == "" {
		t.Errorf("a viewer gets the record without its output, but has %+v", d)
	}
	if archived := view[api.List[api.Task]](t, c, ann, "tasks?archive=true").Items; len(archived) != 1 || archived[0].ID != failed[0].ID {
		t.Errorf("ann's archive: %+v", archived)
	}

	testenv.Until(t, "the task runs", func() bool { return view[api.TaskDetail](t, c, ann, "task?id="+running).State == api.TaskRunning })
	task := view[api.TaskDetail](t, c, ann, "task?id="+running)
	all := []api.Permission{api.MayKill, api.MayExec, api.MayReadFiles}
	for name, want := range map[string][]api.Permission{"vann": all, "vop": all, "vvi": {}} {
		if got := view[api.TaskDetail](t, c, users[name], "task?id="+running).May; !slices.Equal(got, want) {
			t.Errorf("%s may %v with ann's task, want %v", name, got, want)
		}
		if may := view[api.AgentDetail](t, c, users[name], "agent?id="+task.Agent).May; slices.Contains(may, api.MayDrain) != (name == "vop") {
			t.Errorf("%s may %v with the agent", name, may)
		}
	}
	if e := view[api.Explanation](t, c, ann, "explain?id="+task.Framework); len(e.Standings) != 1 || e.Standings[0].Reasons[0].Advice == "" {
		t.Errorf("the explanation: %+v", e)
	}
	if masters := view[api.List[api.Master]](t, c, users["vvi"], "masters").Items; len(masters) != 1 || !masters[0].Leads {
		t.Errorf("the masters: %+v", masters)
	}

	// For bob, ann's objects are like those that don't exist.
	for _, request := range []string{
		"task?id=" + running, "task?id=" + failed[0].ID, "history?task=" + running, "framework?id=" + task.Framework,
		"explain?id=" + task.Framework, "role?id=vann", "history?role=vann",
	} {
		if status, text := users["vbob"].send(t, c.master+api.Path+"/"+request, ""); status != http.StatusNotFound {
			t.Errorf("bob's %s: %d %s", request, status, text)
		}
	}
	if o := view[api.Overview](t, c, users["vbob"], "overview"); len(o.Tasks)+len(o.Frameworks) > 0 || o.Allocated.CPUs > 0 {
		t.Errorf("bob's overview: %+v", o)
	}
	if text := bobs.output.String(); strings.Contains(text, "steady") || strings.Contains(text, "broken") {
		t.Errorf("bob's watch: %s", text)
	}
	if status, _ := root.send(t, c.master+api.Path+"/overview", "", "Via", "1.1 test"); status != http.StatusUnauthorized {
		t.Errorf("a stranger gets status %d", status)
	}

	// An open watch follows the rules, and ends with its login.
	viewers := users["vvi"].stream(t, c.master+api.Path+"/watch?get="+url.QueryEscape("task?id="+running), "")
	viewers.await(t, `"status":200`)
	admin.Must(t, "acl", "deny", "vvi", "view_tasks")
	viewers.await(t, `"status":404`)
	admin.Must(t, "acl", "rm", "vvi", "view_tasks")
	admin.Must(t, "user", "lock", "vvi")
	testenv.Until(t, "the watch has ended", viewers.ended.Load)
}
