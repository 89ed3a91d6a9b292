package master_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"mezzo/master"
)

// TestOperationsAPI checks a sequence in which an operator reserves resources, creates a volume
// and undoes both, using v1 calls as well as the legacy form endpoints. It includes invalid
// requests, also for teardown.
func TestOperationsAPI(t *testing.T) {
	m, agent := startWithAgent(t) // 4 CPUs, and 100 MiB of disk statically reserved for the role eng
	id := agent.GetValue()
	const (
		// The %s in a resource takes extra JSON fields, which add a reservation or a volume.
		plain   = `{"name":"cpus","type":"SCALAR","scalar":{"value":1}%s}`
		dynamic = `,"reservations":[{"type":"DYNAMIC","role":"r","principal":"op"}]`
		disk    = `{"name":"disk","type":"SCALAR","scalar":{"value":10},"reservations":[{"type":"STATIC","role":"eng"},{"type":"DYNAMIC","role":"eng/r","principal":"op"}]%s}`
		volume  = `,"disk":{"persistence":{"id":"v"},"volume":{"container_path":"data","mode":"RW"}}`
	)
	cpus := fmt.Sprintf(plain, "")
	reservedCPUs := fmt.Sprintf(plain, dynamic)
	vol := fmt.Sprintf(disk, volume)
	reservedDisk := fmt.Sprintf(disk, "")
	call := func(kind, field, resource string) string {
		return jsonCall(kind, fmt.Sprintf(`{"agent_id":{"value":%q},%q:[%s]}`, id, field, resource))
	}
	form := func(field, value string) string { return url.Values{"slaveId": {id}, field: {value}}.Encode() }
	// Each row is: method, path, body, expected status, expected part of the response.
	checkRequests(t, m, []requestCase{
		{"POST", "/api/v1", `{"type":"RESERVE_RESOURCES"}`, 400, "reserve_resources is missing"},
		{"POST", "/api/v1", jsonCall("RESERVE_RESOURCES", `{"agent_id":{"value":"nobody"},"resources":[`+reservedCPUs+`]}`),
			400, `agent "nobody" is not registered`},
		{"POST", "/api/v1", call("RESERVE_RESOURCES", "resources", cpus), 400, "not dynamically reserved"},
		{"POST", "/api/v1", call("UNRESERVE_RESOURCES", "resources", reservedCPUs), 409, "is not in"}, // the agent has no such reservation yet
		{"POST", "/api/v1", call("RESERVE_RESOURCES", "resources", reservedCPUs), 202, ""},
		// The fake agent never confirms an operation, but the master applies it immediately.
		{"POST", "/api/v1", `{"type":"GET_OPERATIONS"}`, 200, `"state":"OPERATION_PENDING"`},
		{"GET", "/slaves", "", 200, `"r":{"cpus":1,"disk":0,"gpus":0,"mem":0}`},

		// Reserve disk and create a volume on it. While the volume exists, it cannot be created
		// again and its disk cannot be unreserved.
		{"POST", "/reserve", form("resources", `[`+reservedDisk+`]`), 202, ""},
		{"POST", "/api/v1", call("CREATE_VOLUMES", "volumes", vol), 202, ""},
		{"POST", "/create-volumes", form("volumes", `[`+vol+`]`), 400, "has a volume"},
		{"POST", "/master/unreserve", form("resources", `[`+reservedDisk+`]`), 409, "is not in"},
		{"POST", "/destroy-volumes", form("volumes", `[`+vol+`]`), 202, ""},
		{"POST", "/unreserve", form("resources", `[`+reservedDisk+`,`+reservedCPUs+`]`), 202, ""},

		// Invalid requests.
		{"POST", "/unreserve", form("resources", ``), 400, "missing 'resources'"},
		{"POST", "/unreserve", form("resources", `{}`), 400, "read resources"},
		{"POST", "/unreserve", form("resources", `[1]`), 400, "read resource 0"},
		{"POST", "/unreserve", `slaveId=%zz`, 400, "read form"},
		{"GET", "/reserve", "", 405, "POST"},
		{"POST", "/api/v1", `{"type":"TEARDOWN"}`, 400, "teardown is missing"},
		{"POST", "/api/v1", jsonCall("TEARDOWN", `{"framework_id":{"value":"nobody"}}`), 400, `framework "nobody"`},
		{"POST", "/teardown", "frameworkId=nobody", 400, `framework "nobody"`},
		{"POST", "/teardown", "", 400, "missing 'frameworkId'"},
	})
}

// TestOperationsOfHiddenRoles checks that GET_OPERATIONS omits an operator's operations on the
// reservations of a role if the ACL view_roles hides that role from the caller.
func TestOperationsOfHiddenRoles(t *testing.T) {
	m := startMaster(t, func(c *master.Config) {
		c.Guard.Rules = `{"view_roles": [{"principals": {"type": "NONE"}, "roles": {"values": ["secret"]}}]}`
	})
	a := registerAgent(t, m, "a1", "cpus:4;mem:4096")
	// The fake agent never confirms these operations, so GET_OPERATIONS keeps listing them.
	for _, role := range []string{"secret", "public"} {
		cpus := fmt.Sprintf(`[{"name":"cpus","type":"SCALAR","scalar":{"value":1},"reservations":[{"type":"DYNAMIC","role":%q}]}]`, role)
		form := url.Values{"slaveId": {a.id.GetValue()}, "resources": {cpus}}.Encode()
		checkRequests(t, m, []requestCase{{"POST", "/reserve", form, 202, ""}, {"POST", "/unreserve", form, 202, ""}})
	}
	_, got := post(t, "http://"+m.Addr()+"/api/v1", map[string]string{"Content-Type": jsonType}, []byte(`{"type":"GET_OPERATIONS"}`))
	if strings.Contains(got, "secret") || !strings.Contains(got, "public") {
		t.Errorf("got %s, want only the operations of the role public", got)
	}
}
