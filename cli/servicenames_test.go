package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"mezzo/api/mesos/v1/master"
)

// addService gives the caller, ann, the service shop/db.
func (c *cluster) addService() {
	c.server.Config.Handler.(*http.ServeMux).HandleFunc("GET /services", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"projects": [{"name": "shop", "principal": "ann", "framework_id": "services",
			"services": [{"name": "db", "tasks": [{"id": "real", "slot": 1, "state": "TASK_RUNNING"}]}]}]}`)
	})
}

// clusterWithService returns a cluster in which the caller, ann, has the service shop/db, and a principal has one other task.
func clusterWithService(t *testing.T, principal, id, name, labels string) *cluster {
	c := newCluster(t)
	c.addService()
	const task = `{"task_id": {"value": %q}, "name": %q, "framework_id": {"value": %q}, "agent_id": {"value": "a"},
		"state": "TASK_RUNNING", "labels": {"labels": [%s]}}`
	const framework = `{"framework_info": {"id": {"value": %q}, "name": "", "user": "", "principal": %q},
		"active": true, "connected": true, "recovered": false}`
	c.set(master.Call_GET_STATE, fmt.Sprintf(
		`{"get_state": {"get_tasks": {"tasks": [`+task+`,`+task+`]}, "get_frameworks": {"frameworks": [`+framework+`,`+framework+`]}}}`,
		"real", "shop/db", "services", slotLabel, id, name, "other", labels, "services", "ann", "other", principal))
	return c
}

const slotLabel = `{"key": "mezzo.slot", "value": "1"}`

func TestTaskCannotPoseAsService(t *testing.T) {
	for _, ref := range []string{"db", "db.1", "shop"} {
		for _, c := range []*cluster{clusterWithService(t, "eve", "fake", ref, ""), clusterWithService(t, "eve", ref, "fake", "")} {
			for _, command := range []string{"kill -d --master=%s %s", "logs --master=%s %s", "describe --master=%s %s", "exec --master=%s %s id"} {
				line := fmt.Sprintf(command, c.addr(), ref)
				if r := execute(t, nil, strings.Fields(line)...); r.err == nil || !strings.Contains(r.err.Error(), `of eve`) {
					t.Errorf("%s: got %v, want an error that names eve's task", line, r.err)
				}
			}
			c.wantCalls()
		}
	}
}

func TestKillChoosesBetweenTaskAndService(t *testing.T) {
	for _, tc := range []struct{ why, principal, id, name, labels, ref, want string }{
		{"the user's own task", "ann", "x", "db.1", "", "db.1", "x"},
		{"no service has the name", "eve", "x", "web", "", "web", "x"},
		{"the impostor's ID", "eve", "x", "db.1", "", "x", "x"},
		{"the service's only task", "eve", "x", "web", "", "shop/db", "real"},
		{"an ID that begins with the name", "eve", "db.1x", "x", "", "db.1", "real"},
		{"PROJECT/SERVICE", "eve", "x", "shop/db.1", "", "shop/db.1", "real"},
		{"the full ID of an impostor", "eve", "db", "x", "", "task/other/db", "db"},
		{"a copy of the replica's ID", "eve", "real", "x", "", "db.1", "real"},
		{"a name like a full ID", "eve", "x", "task/services/real", "", "task/services/real", "real"},
		{"a forged label", "eve", "x", "shop/db.1", slotLabel, "shop/db.1", "real"},
		{"a forged service that is named like an ID", "eve", "x", "p/real", slotLabel, "real", "real"},
	} {
		r := clusterWithService(t, tc.principal, tc.id, tc.name, tc.labels).run("kill", "-d", tc.ref)
		if !strings.HasPrefix(r.stdout, tc.want+"\t") {
			t.Errorf("%s: got %q and %v, want the task %s", tc.why, r.stdout, r.err, tc.want)
		}
	}
}
