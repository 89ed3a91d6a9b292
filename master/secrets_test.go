package master_test

// These tests check that the value of a secret reaches the agent that runs its task, and nobody
// else.

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"mezzo/access/authority"
	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/secrets"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/link"
	"mezzo/internal/testenv"
	"mezzo/master"
)

// syncBuffer is a buffer that is safe for concurrent use. It captures the master's log.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *syncBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *syncBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// withSealKey returns an option for startMaster that provides a key for encrypting secrets and
// captures the debug log in the given buffer.
func withSealKey(t *testing.T, log *syncBuffer) func(*master.Deps) {
	t.Helper()
	key, err := authority.NewSealKey()
	if err != nil {
		t.Fatal(err)
	}
	return func(d *master.Deps) {
		d.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		d.SealKey = &key
	}
}

// secretTask returns a task with three inline secrets (a variable, an image's Docker config and a
// volume). Its second environment variable refers to the stored secret secretName.
func secretTask(t *testing.T, id string, offer *v1.Offer, secretName string) *v1.TaskInfo {
	t.Helper()
	task := &v1.TaskInfo{}
	err := (prototext.UnmarshalOptions{AllowPartial: true}).Unmarshal([]byte(`
		command { value: "true" environment {
			variables { name: "OWN" type: SECRET secret { type: VALUE value { data: "inline-own" } } }
			variables { name: "DB" type: SECRET secret { type: REFERENCE reference { name: "`+secretName+`" } } } } }
		container { type: MESOS
			mesos { image { type: DOCKER docker { name: "x" config { type: VALUE value { data: "inline-config" } } } } }
			volumes { container_path: "/f" mode: RO source { type: SECRET secret { type: VALUE value { data: "inline-file" } } } } }`), task)
	if err != nil {
		t.Fatal(err)
	}
	task.Name = &id
	task.TaskId = &v1.TaskID{Value: &id}
	task.AgentId = offer.GetAgentId()
	task.Resources = parseResources(t, "cpus:1")
	return task
}

var asJSON = map[string]string{"Content-Type": "application/json"}

// TestSecrets checks who may store, list, use and remove a secret, and that the agent receives the
// values with the task. It then searches the master's log and API responses for leaked values.
func TestSecrets(t *testing.T) {
	log := &syncBuffer{}
	// withLogins defines the tenants web:w and ads:a and the viewer ann:x (principal:password).
	m := startMaster(t, withLogins(t, `{"use_host": [{"principals": {"type": "ANY"}, "features": {"type": "ANY"}}]}`), withSealKey(t, log))
	a := registerAgent(t, m, "a1", "cpus:8;mem:4096")
	call := func(login, body string, status int, wantBody string) {
		t.Helper()
		resp, text := do(t, "POST", "http://"+login+"@"+m.Addr()+"/api/v1", asJSON, []byte(body))
		if resp.StatusCode != status || !strings.Contains(text, wantBody) {
			t.Errorf("%s as %s: %d %q, want %d with %q", body, login, resp.StatusCode, text, status, wantBody)
		}
	}
	put := func(name, value string) string {
		return fmt.Sprintf(`{"type":"PUT_SECRET","put_secret":{"name":%q,"value":%q}}`, name,
			base64.StdEncoding.EncodeToString([]byte(value)))
	}

	// Each principal has its own namespace of secrets. The second call overwrites the first value.
	call("web:w", put("db", "stored-old"), 200, "")
	call("web:w", put("db", "stored-value"), 200, "")
	call("web:w", put("a/b", "x"), 400, "can't be the name of a secret")
	call("web:w", put("big", strings.Repeat("x", secrets.MaxValueBytes+1)), 400, "65536")
	call("ann:x", put("db", "x"), 403, "ann may not store secrets")
	// One bad secret keeps all others out.
	const several = `{"type":"PUT_SECRETS","put_secrets":[{"name":"db","value":"eA=="},{"name":"new","value":"eA=="},%s]}`
	call("web:w", fmt.Sprintf(several, `{"name":"a/b","value":"eA=="}`), 400, "can't be the name of a secret")
	call("web:w", fmt.Sprintf(several, `{"principal":"ads","name":"b","value":"eA=="}`), 403, "may not")
	const removal = `{"type":"REMOVE_SECRET","remove_secret":{"principal":"web","name":"db"}}`
	call("ads:a", removal, 403, `ads may not remove_secrets for secrets "web/db"`)
	call("ads:a", `{"type":"REMOVE_SECRET","remove_secret":{"name":"db"}}`, 404, `no secret "db" of ads`)
	call("ads:a", `{"type":"GET_SECRETS"}`, 200, `"get_secrets":{}`)
	call("web:w", `{"type":"GET_SECRETS"}`, 200, `"principal":"web","name":"db"`)

	// The owner can use the stored secret. The agent receives it together with the inline values.
	info := func(name string) *v1.FrameworkInfo {
		return &v1.FrameworkInfo{User: proto.String("joe"), Name: &name}
	}
	web := subscribe(t, m, codec.Protobuf, info("web"), "web", "w")
	offer := web.offer()
	good := secretTask(t, "good", offer, "db")
	bad := secretTask(t, "bad", offer, "missing")
	// The long refusal leaves the remaining resources to the framework "ads", which subscribes below.
	web.acceptTasks(offer, &v1.Filters{RefuseSeconds: proto.Float64(1000)}, good, bad)
	web.awaitTaskError("bad", `there is no secret "missing" of web; store it with`)
	run := a.next().GetRunTask()
	values := valuesOf(run.GetSecrets())
	for _, s := range secrets.All(run.GetTask()) {
		if _, ok := values.Of(s); !ok {
			t.Errorf("the agent has no value of %v", s)
		}
	}
	sent := map[string]bool{}
	for _, v := range values {
		sent[string(v)] = true
	}
	if len(sent) != 4 || !sent["stored-value"] || !sent["inline-own"] || !sent["inline-file"] || !sent["inline-config"] {
		t.Errorf("the agent received %v, want the stored value and the three inline ones", values)
	}

	// Another principal cannot use it.
	ads := subscribe(t, m, codec.Protobuf, info("ads"), "ads", "a")
	offer = ads.offer()
	ads.acceptTasks(offer, nil, secretTask(t, "thief", offer, "web/db"))
	ads.awaitTaskError("thief", `ads may not use_secrets for secrets "web/db"`)

	// No value appears in the log, the TaskInfo or the API, whether plain, in base64 or in hex.
	shown := log.String() + prototext.Format(run.GetTask())
	for _, login := range []string{"web:w", "ann:x"} {
		for _, path := range []string{"/state", "/tasks", "/frameworks", "/flags"} {
			_, text := do(t, "GET", "http://"+login+"@"+m.Addr()+path, nil, nil)
			shown += text
		}
		for _, get := range []string{"GET_STATE", "GET_TASKS", "GET_EXECUTORS", "GET_SECRETS"} {
			_, text := do(t, "POST", "http://"+login+"@"+m.Addr()+"/api/v1", asJSON, []byte(`{"type":"`+get+`"}`))
			shown += text
		}
	}
	// Make sure that the search below does not pass merely because nothing was collected.
	if !strings.Contains(shown, `"good"`) || !strings.Contains(shown, "verb=put kind=secret object=db") {
		t.Error("the task or the audit line is missing")
	}
	for _, value := range []string{"stored-value", "stored-old", "inline-own", "inline-file", "inline-config"} {
		for _, text := range []string{value, base64.StdEncoding.EncodeToString([]byte(value)), fmt.Sprintf("%x", value)} {
			if strings.Contains(shown, text) {
				t.Errorf("secret value %q leaked", value)
			}
		}
	}

	call("web:w", `{"type":"REMOVE_SECRET","remove_secret":{"name":"db"}}`, 200, "")
	call("web:w", `{"type":"GET_SECRETS"}`, 200, `"get_secrets":{}`)
}

// awaitTaskError waits for task to reach TASK_ERROR, and checks that the message contains want.
func (s *testScheduler) awaitTaskError(task, want string) {
	s.t.Helper()
	if got := s.awaitState(task, v1.TaskState_TASK_ERROR); !strings.Contains(got.GetMessage(), want) {
		s.t.Errorf("task %s: %q, want %q", task, got.GetMessage(), want)
	}
}

// valuesOf indexes the secret values that an agent received by their keys.
func valuesOf(list []*link.Secret) secrets.Values {
	values := secrets.Values{}
	for _, s := range list {
		values[s.GetKey()] = s.GetValue()
	}
	return values
}

// TestSecretsOfGroups checks that each task of a group gets its own inline value, even for variables
// of the same name. It also checks that a master without a key rejects PUT_SECRET.
func TestSecretsOfGroups(t *testing.T) {
	m := startMaster(t, nil)
	a := registerAgent(t, m, "a1", "cpus:8;mem:4096;disk:1000")
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{User: proto.String("joe"), Name: proto.String("pods")})
	offer := s.offer()
	first := secretTask(t, "t1", offer, "x")
	second := secretTask(t, "t2", offer, "x")
	for _, task := range []*v1.TaskInfo{first, second} {
		task.Command.Environment.Variables = task.Command.Environment.Variables[:1] // drop the reference to a stored secret
	}
	second.Command.Environment.Variables[0].Secret.Value.Data = []byte("inline-other")
	s.mustCall(&scheduler.Call{Type: scheduler.Call_ACCEPT.Enum(), Accept: &scheduler.Call_Accept{
		OfferIds: []*v1.OfferID{offer.GetId()},
		Operations: []*v1.Offer_Operation{{Type: v1.Offer_Operation_LAUNCH_GROUP.Enum(), LaunchGroup: &v1.Offer_Operation_LaunchGroup{
			Executor:  &v1.ExecutorInfo{Type: v1.ExecutorInfo_DEFAULT.Enum(), ExecutorId: &v1.ExecutorID{Value: proto.String("e")}},
			TaskGroup: &v1.TaskGroupInfo{Tasks: []*v1.TaskInfo{first, second}},
		}}},
	}})
	run := a.next().GetRunTaskGroup()
	values := valuesOf(run.GetSecrets())
	for i, want := range []string{"inline-own", "inline-other"} {
		if v, _ := values.Of(run.GetGroup().GetTasks()[i].GetCommand().GetEnvironment().GetVariables()[0].GetSecret()); string(v) != want {
			t.Errorf("task %d has %q, want %q", i, v, want)
		}
	}

	// This master runs without TLS, so it has no key with which to encrypt stored secrets.
	put := `{"type":"PUT_SECRET","put_secret":{"name":"a","value":"eA=="}}` // "x" in base64
	resp, text := do(t, "POST", "http://"+m.Addr()+"/api/v1", asJSON, []byte(put))
	if resp.StatusCode != 501 || !strings.Contains(text, "restart its masters with --tls") {
		t.Errorf("without TLS: %d %s", resp.StatusCode, text)
	}
}

// TestCostOfSecrets checks that short references to large secrets count with the size of their values.
func TestCostOfSecrets(t *testing.T) {
	testenv.Costly(t)
	m := startMaster(t, withLogins(t, `{"use_host": [{"principals": {"type": "ANY"}, "features": {"type": "ANY"}}]}`),
		withSealKey(t, &syncBuffer{}))
	a := registerAgent(t, m, "a1", "cpus:2000;mem:4096")
	fields := `{"big": "` + strings.Repeat("x", 40_000) + `"`
	for i := range 1500 {
		fields += fmt.Sprintf(`,"%d":""`, i)
	}
	put := fmt.Sprintf(`{"type":"PUT_SECRET","put_secret":{"name":"db","value":%q}}`, base64.StdEncoding.EncodeToString([]byte(fields+"}")))
	if resp, text := do(t, "POST", "http://web:w@"+m.Addr()+"/api/v1", asJSON, []byte(put)); resp.StatusCode != 200 {
		t.Fatal(text)
	}
	s := subscribe(t, m, codec.Protobuf, &v1.FrameworkInfo{User: proto.String("joe"), Name: proto.String("greedy")}, "web", "w")
	launch := func(id string, copies, references int, key func(int) string) {
		offer := s.offer()
		var tasks []*v1.TaskInfo
		for n := range copies {
			task := secretTask(t, fmt.Sprint(id, copies-n), offer, "db")
			env := task.Command.Environment
			for i := range references - 1 {
				v := proto.CloneOf(env.Variables[1])
				v.Secret.Reference.Key = new(key(i))
				env.Variables = append(env.Variables, v)
			}
			tasks = append(tasks, task)
		}
		s.acceptTasks(offer, &v1.Filters{RefuseSeconds: new(0.0)}, tasks...)
	}
	big := func(int) string { return "big" }
	launch("repeated", 1, 100, big)
	s.awaitTaskError("repeated1", "each use counts")
	if !testing.Short() { // This call parses 64 MiB of JSON, which can take over a minute under the race detector on a busy machine.
		launch("keys", 1, 1500, func(i int) string { return fmt.Sprint(i) })
		s.awaitTaskError("keys1", "different secrets and keys")
	}
	launch("many", 200, 24, big) // they share one value, so the call reads little
	s.awaitTaskError("many1", "one account on one agent")
	if a.next().GetRunTask().GetTask().GetName() != "many200" {
		t.Error("the first task within the limits was not launched")
	}
}
