package agent

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/limits/bounds/boundstest"
	"mezzo/api/mesos/codec"
	agentapi "mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/executor"
	"mezzo/internal/testenv"
)

// TestCostOfCalls checks that the longest, deepest and most numerous values of each field of both APIs cost an agent little,
// and that it refuses larger ones. agent/core has the tests for tasks and their updates.
func TestCostOfCalls(t *testing.T) {
	testenv.Costly(t)
	testenv.NotShort(t, "sends the largest calls, which takes minutes under the race detector")
	a := startAgent(t, "127.0.0.1:1", nil)
	// A call waits for its audit entry. Without a leader, the agent's other work during that wait would count as the call's.
	leader := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
	defer leader.Close()
	a.audit.leader.Store(leader.Listener.Addr().String())
	samples := boundstest.Samples{"executor.Call": "type: HEARTBEAT", "agent.Call": "type: GET_HEALTH"}
	for path, root := range map[string]proto.Message{"/api/v1": &agentapi.Call{}, "/api/v1/executor": &executor.Call{}} {
		for _, c := range boundstest.Messages(root) {
			t.Run(c.Name, func(t *testing.T) {
				var answer *httptest.ResponseRecorder
				send := func(scale boundstest.Scale) boundstest.Cost {
					body, input := boundstest.Encode(c.Build(scale, samples))
					defer runtime.KeepAlive(body)
					r := httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body))
					r.Header.Set("Content-Type", codec.Protobuf.ContentType())
					answer = httptest.NewRecorder()
					return boundstest.Measure(input, func() { a.server.ServeHTTP(answer, r) })
				}
				boundstest.Check(t, func(scale boundstest.Scale) boundstest.Cost { return boundstest.Quietest(scale, send) })
				if !c.Apart && strings.HasSuffix(c.Name, "=deep") {
					if send(boundstest.Beyond); answer.Code != http.StatusBadRequest || !strings.Contains(answer.Body.String(), "too deep") {
						t.Errorf("beyond the bound: got %d %.200q", answer.Code, answer.Body)
					}
				}
			})
		}
	}
}
