package hostile

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/api/mezzo/openapi"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/testenv"
)

// withoutTurn lists the paths, with those below them, whose requests may begin without a turn. Add one only if something
// else bounds the memory of its answers.
var withoutTurn = slices.Concat(
	// Short answers, and files of the program.
	strings.Fields("/health /version /help /redirect /cluster /assets /licenses.txt /openapi /login /join /renew /trust /session"),
	// Only for the cluster's machines.
	strings.Fields("/access /audit-report "+uploads.MachinePath),
	// Calls without an answer, and a stream that package outbox bounds.
	[]string{"/api/v1/scheduler"},
	// master/httpapi.TestRelayedWebSockets checks its charge.
	[]string{"/relay"},
	// It goes through the relay, and orchestrator/httpapi limits the scrapes of each account.
	[]string{"/services/scrape"},
)

// TestEveryRouteTakesTurns checks that no path of a real master and its components escapes the bound on the answers that one
// account builds. The account uses up its turns. Each of its further requests must then wait, whatever its method, and also if it
// asks for a WebSocket. Another account gets all its answers meanwhile.
func TestEveryRouteTakesTurns(t *testing.T) {
	credentials := filepath.Join(t.TempDir(), "credentials")
	logins := `{"credentials": [{"principal": "greedy", "secret": "s", "access": "admin"},
		{"principal": "modest", "secret": "s", "access": "admin"}]}`
	if err := os.WriteFile(credentials, []byte(logins), 0o600); err != nil {
		t.Fatal(err)
	}
	_, addr := startMaster(t, "--credentials="+credentials, "--authenticate_http_readonly", "--authenticate_http_readwrite")
	testenv.Until(t, "the services answer", func() bool {
		return statusOf(sendAs(t, addr, "modest", "GET /services?team=*", "", "")) == http.StatusOK
	})
	requests := allRequests(t, addr)
	for !checkTurns(t, addr, requests) {
		t.Log("the master has timed out the slow requests too early; trying again")
	}
}

// allRequests returns the first line of a request, without its version, for each path in /help and in the OpenAPI description.
func allRequests(t *testing.T, addr string) (all []string) {
	var description struct{ Paths map[string]any }
	if err := json.Unmarshal([]byte(openapi.Description), &description); err != nil {
		t.Fatal(err)
	}
	help := must(http.Get("http://" + addr + "/help"))
	defer help.Body.Close()
	routes := strings.Split(string(must(io.ReadAll(help.Body))), "\n")[1:]
	for _, path := range routes {
		description.Paths[path] = nil
	}
	for _, path := range slices.Sorted(maps.Keys(description.Paths)) {
		path = strings.NewReplacer("{", "", "}", "").Replace(path)
		isBelow := func(route string) bool { return route != "" && strings.HasPrefix(path+"/", route+"/") }
		switch {
		case !slices.ContainsFunc(routes, isBelow): // such as a path of agents
		case slices.ContainsFunc(withoutTurn, isBelow):
		case path == "/api/v1": // it takes a turn once it knows the call
			all = append(all, "POST "+path)
		default:
			all = append(all, "GET "+path, "POST "+path, "PUT "+path)
		}
	}
	for _, want := range []string{"GET /services/volumes", "GET /views/watch", "POST /backup", "GET /state"} {
		if !slices.Contains(all, want) {
			t.Fatalf("%s is missing in %v", want, all)
		}
	}
	return all
}

// checkTurns is one attempt of TestEveryRouteTakesTurns. It returns false if the machine was too slow for a result.
func checkTurns(t *testing.T, addr string, requests []string) bool {
	var slow []net.Conn
	defer func() {
		for _, c := range slow {
			_ = c.Close()
		}
	}()
	var mu sync.Mutex
	answered := map[string]bool{}
	watch := func(name string, c net.Conn) {
		slow = append(slow, c)
		go func() {
			statusOf(c)
			mu.Lock()
			defer mu.Unlock()
			answered[name] = true
		}()
	}
	for _, path := range slices.Repeat([]string{"/reserve", "/unreserve", "/teardown"}, 2) {
		c := sendAs(t, addr, "greedy", "POST "+path, "Expect: 100-continue\r\nContent-Length: 9\r\n", "")
		if status := statusOf(c); status != http.StatusContinue { // the handler reads the body, so it has its turn
			t.Fatalf("POST %s gets %d", path, status)
		}
		watch("a turn", c)
	}
	const body = `{"type":"GET_STATE"}`
	header := fmt.Sprintf("Connection: Upgrade\r\nUpgrade: websocket\r\nContent-Type: application/json\r\nContent-Length: %d\r\n", len(body))
	for _, request := range requests {
		watch(request, sendAs(t, addr, "greedy", request, header, body))
	}
	for _, request := range requests {
		if strings.Contains(request, " /debug/") { // profiles take long
			continue
		}
		c := sendAs(t, addr, "modest", request, header, body)
		if statusOf(c) == 0 {
			t.Errorf("%s of another account gets no answer", request)
		}
		_ = c.Close()
	}
	mu.Lock()
	defer mu.Unlock()
	if answered["a turn"] {
		return false
	}
	for _, request := range slices.Sorted(maps.Keys(answered)) {
		t.Errorf("%s is answered without a turn", request)
	}
	return true
}

// sendAs opens a connection, and sends a request of a login whose password is "s".
func sendAs(t *testing.T, addr, login, request, header, body string) net.Conn {
	r := http.Request{Header: http.Header{}}
	r.SetBasicAuth(login, "s")
	c := dial(t, addr)
	header += "Authorization: " + r.Header.Get("Authorization") + "\r\n"
	must(fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: %s\r\n%s\r\n%s", request, addr, header, body))
	return c
}

// statusOf reads the header of the next response, and returns its status, or 0 if none arrives.
func statusOf(c net.Conn) (status int) {
	_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
	var header []byte
	for b := make([]byte, 1); !strings.HasSuffix(string(header), "\r\n\r\n"); header = append(header, b[0]) {
		if _, err := c.Read(b); err != nil {
			return 0
		}
	}
	_, _ = fmt.Sscanf(string(header), "HTTP/1.1 %d", &status) // it stays 0 after an error
	return status
}
