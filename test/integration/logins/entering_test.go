package logins

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// testEntering checks that an operator can't reach the host through another principal's container, but can
// still enter one that has no access to the host.
func testEntering(t *testing.T, c cluster) {
	admin := c.user(t)
	secret := admin.Must(t, "user", "add", "sre", "--access=operator")
	sre, api := basic("sre", secret), c.agent+"/api/v1"
	image := fmt.Sprintf(`"type":"MESOS","mesos":{"image":{"type":"DOCKER","docker":{"name":%q}}}`, c.Image)
	mount := fmt.Sprintf(`,"volumes":[{"mode":"RO","container_path":"/host","host_path":%q}]`, t.TempDir())
	launch := func(id, container string) string {
		root.must(t, api, `{"type":"LAUNCH_CONTAINER","launch_container":{"container_id":`+id+`,"command":{"value":"sleep 1000"},
			"resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.1}},{"name":"mem","type":"SCALAR","scalar":{"value":32}}],
			"container":{`+container+`}}}`)
		return id
	}
	task := func(name string, args ...string) string {
		return fmt.Sprintf(`{"value":%q}`, c.runningContainerWith(t, name, args...))
	}
	child := func(name, parent string) string { return fmt.Sprintf(`{"value":%q,"parent":%s}`, name, parent) }
	enter := func(how, id string) (int, string) {
		if how == "ATTACH_CONTAINER_INPUT" {
			record := `{"type":"ATTACH_CONTAINER_INPUT","attach_container_input":{"type":"CONTAINER_ID","container_id":` + id + `}}`
			return sre.send(t, api, fmt.Sprintf("%d\n%s", len(record), record),
				"Content-Type", "application/recordio", "Message-Content-Type", "application/json")
		}
		call := fmt.Sprintf(`{"type":%q,%q:{"container_id":%s,"command":{"value":"true"}}}`, how, strings.ToLower(how), child(rand.Text(), id))
		return sre.send(t, api, call)
	}
	const session = "LAUNCH_NESTED_CONTAINER_SESSION"
	plain, onHost := task("plain", "--image="+c.Image), task("on-host", "--host-files")
	for _, id := range []string{plain, launch(`{"value":"harmless"}`, image)} {
		if status, text := enter(session, id); status != http.StatusOK {
			t.Errorf("%s has no access to the host: %d %s", id, status, text)
		}
	}
	for _, id := range []string{onHost, launch(`{"value":"standalone"}`, image+mount), launch(child("nested", plain), image+mount)} {
		for _, how := range []string{session, "LAUNCH_NESTED_CONTAINER", "LAUNCH_CONTAINER", "ATTACH_CONTAINER_INPUT"} {
			if status, text := enter(how, id); status != http.StatusForbidden || !strings.Contains(text, "may not use_host") {
				t.Errorf("%s in %s: %d %s", how, id, status, text)
			}
		}
	}
	c.login(t, "sre", secret).Fails(t, "mezzo acl allow sre use_host", "exec", "on-host", "--", "true")
	admin.Must(t, "acl", "allow", "sre", "use_host", "files", "root")
	testenv.Until(t, "the rule lets the operator in", func() bool {
		status, _ := enter(session, onHost)
		return status == http.StatusOK
	})
	admin.Must(t, "acl", "rm", "sre", "use_host", "files", "root")
}
