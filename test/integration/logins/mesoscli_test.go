package logins

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// testMesosCLI sends the requests of `mesos task exec TASK COMMAND`. That program can log in only with a
// password, at the agent too.
//
// Source: mesos src/python/cli_new/lib/cli/mesos.py, class TaskIO.
func testMesosCLI(t *testing.T, c cluster) {
	container := c.runningContainer(t, "for-mesos")
	cli := basic("mesos", c.user(t).Must(t, "user", "add", "mesos", "--access=operator"))
	if tasks := cli.must(t, c.master+"/tasks?order=asc&limit=-1", ""); !strings.Contains(tasks, container) {
		t.Fatalf("the tasks lack the container: %s", tasks)
	}
	pid := regexp.MustCompile(`"pid":"[^"@]*@([^"]*)"`).FindStringSubmatch(cli.must(t, c.master+"/slaves", ""))
	if pid == nil {
		t.Fatal("the agent has no pid")
	}
	api := "http://" + pid[1] + "/api/v1"
	id := fmt.Sprintf(`{"parent":{"value":%q},"value":"0b1f2c3d-0000-4000-8000-000000000000"}`, container)
	launch := `{"type":"LAUNCH_NESTED_CONTAINER_SESSION","launch_nested_container_session":{"container_id":` + id +
		`,"command":{"value":"sh","arguments":["sh","-c","echo hello; exit 3"],"shell":false}}}`
	header := []string{"Accept", "application/recordio", "Message-Accept", "application/json"}

	stranger := basic("tenant", c.user(t).Must(t, "user", "add", "tenant", "--access=framework"))
	testenv.Until(t, "the agent knows the other tenant, and refuses it", func() bool {
		status, _ := stranger.send(t, api, launch, header...)
		return status == http.StatusForbidden
	})
	if status, text := basic("mesos", "wrong").send(t, api, launch, header...); status != http.StatusUnauthorized {
		t.Errorf("a wrong secret: %d %s", status, text)
	}
	if status, text := cli.send(t, api, launch, header...); status != http.StatusOK || !strings.Contains(text, encode("hello\n")) {
		t.Fatalf("the session: %d %s", status, text)
	}
	wait := cli.must(t, api, `{"type":"WAIT_CONTAINER","wait_container":{"container_id":`+id+`}}`)
	if !strings.Contains(wait, fmt.Sprint(`"exit_status":`, 3<<8)) {
		t.Errorf("WAIT_CONTAINER returns %s", wait)
	}
}
