package shim

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	taskapi "github.com/containerd/containerd/api/runtime/task/v2"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	"google.golang.org/grpc/codes"

	"mezzo/internal/fileid"
)

// createAsRunc creates the container "c", whose process runs script and then its command, and has runc's named pipe as $fifo.
// The agent has checked the program with the name checked.
func (r *rig) createAsRunc(spec *specs.Spec, checked, script string) {
	request := r.request("c", "echo ran")
	r.write("c/config.json", string(result(json.Marshal(ForKnownRunc(spec, fileid.Of(r.path(checked)))))))
	r.write("create.hook", `fifo=$root/c/exec.fifo; mkdir -p $root/c; mkfifo $fifo
		(`+script+`; exec sh c/command) & echo $! >$pidfile; exit 0`)
	result(r.Create(r.ctx(), request))
}

func TestStartWithoutRunc(t *testing.T) {
	for name, script := range map[string]string{
		"the process waits":    "echo 0 >$fifo",
		"the process is later": "sleep 0.2; echo 0 >$fifo",
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.createAsRunc(&specs.Spec{}, "runtime", script)
			result(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"}))
			same(t, "the output, the pipe, and a call of the runtime",
				[]any{r.finish("c"), r.has("state/c/exec.fifo"), strings.Contains(r.read("calls"), "start")}, []any{"ran\n", false, false})
		})
	}
	t.Run("the process dies", func(t *testing.T) {
		r := newRig(t)
		r.createAsRunc(&specs.Spec{}, "runtime", "exec 3>$fifo; exit 1")
		same(t, "Start", codeOf(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"})), codes.Unknown)
	})
	for name, tt := range map[string]struct {
		hooks   *specs.Hooks
		checked string
	}{
		"a hook needs runc":                  {&specs.Hooks{Poststart: []specs.Hook{{Path: "/hook"}}}, "runtime"},
		"the agent has checked another file": {nil, "c/command"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.createAsRunc(&specs.Spec{Hooks: tt.hooks}, tt.checked, "echo 0 >$fifo")
			r.write("start.hook", "cat $root/c/exec.fifo; exit 0")
			result(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"}))
			same(t, "the output, and a call of the runtime", []any{r.finish("c"), strings.Contains(r.read("calls"), "start")}, []any{"ran\n", true})
		})
	}
}

func TestDeleteWithoutRunc(t *testing.T) {
	for _, tt := range []struct {
		name, cgroup       string
		isEmpty, needsRunc bool
	}{
		{"an empty container", "cgroup", true, false},
		{"processes may be left", "cgroup", false, true},
		{"a cgroup of its own", "cgroup/own", true, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRig(t)
			check(t, os.MkdirAll(r.path(tt.cgroup), 0o700))
			check(t, os.MkdirAll(r.path("state/c"), 0o700))
			r.write("state/c/state.json", fmt.Sprintf(`{"cgroup_paths": {"cpu": %q, "cpuacct": %[1]q}}`, r.path("cgroup")))
			runtime := &ociRuntime{host: r.host, program: r.path("runtime"), root: r.path("state"), bundle: r.dir, isKnownRunc: true}
			check(t, runtime.delete("c", tt.isEmpty))
			same(t, "a call of the runtime, the cgroup and the state",
				[]bool{r.read("calls") != "", r.has("cgroup"), r.has("state/c")}, []bool{tt.needsRunc, tt.needsRunc, tt.needsRunc})
		})
	}
}
