package hostile

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/access"
	"mezzo/api/mesos/recordio"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mesos/v1/executor"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/uploads"
	"mezzo/api/mezzo/web"
	"mezzo/test/harness/native"
)

// known holds the IDs and names that a caller puts into its requests, by the name of their field.
type known map[string]string

// prober uses all paths and calls as one caller, and records the answers.
type prober struct {
	transcript
	t       *testing.T
	cluster *native.Cluster
	name    string
	tokens  map[string]string // by server; none for a stranger
	own     *framework        // the caller's framework; may be nil

	onlyReads bool // the caller would be allowed to destroy what the test needs
	streams   sync.WaitGroup
}

func newProber(t *testing.T, c *native.Cluster, name string, tokens map[string]string) *prober {
	p := &prober{t: t, cluster: c, name: name, tokens: tokens}
	t.Cleanup(p.streams.Wait) // they end with t.Context
	return p
}

// logIn returns a principal's tokens for the master and the agent.
func logIn(t *testing.T, c *native.Cluster, principal string) map[string]string {
	tokens := map[string]string{}
	for addr, endpoint := range map[string]string{c.Master: "/login", c.Agents[0]: "/login/agent?host=127.0.0.1"} {
		resp := must(http.Get("http://" + principal + ":s@" + c.Master + endpoint))
		var answer struct{ Token string }
		if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || answer.Token == "" {
			t.Fatalf("%s: %s, %v", endpoint, resp.Status, err)
		}
		resp.Body.Close()
		tokens[addr] = answer.Token
	}
	return tokens
}

// probe sends each request in several forms: without IDs, with those of the victim, and with one of them at a
// time, so that an answer is caught if it adds the others.
func (p *prober) probe(victim known) {
	forms := []known{{}, victim}
	for field, value := range victim {
		form := known{field: value, "agent_id": victim["agent_id"]}
		if p.own != nil && field != "framework_id" {
			form["framework_id"] = p.own.info.GetId().GetValue()
		}
		forms = append(forms, form)
	}
	if p.own != nil {
		forms = append(forms, known{"framework_id": p.own.info.GetId().GetValue()})
	}
	m, a := p.cluster.Master, p.cluster.Agents[0]
	p.usePaths(m, access.MasterPaths, victim)
	p.usePaths(a, access.AgentPaths, victim)
	p.useAdminPaths(victim)
	p.useServices(victim)
	p.useUploads(victim)
	p.useRelay(victim)
	p.useViews(victim)
	p.useCalls(m, "/api/v1", &master.Call{}, forms)
	p.useCalls(a, "/api/v1", &agent.Call{}, forms)
	if !p.onlyReads {
		p.useCalls(m, "/api/v1/scheduler", &scheduler.Call{}, forms)
		p.useCalls(a, "/api/v1/executor", &executor.Call{}, forms)
	}
}

func (p *prober) usePaths(addr string, table map[string]access.Path, victim known) {
	queries := []url.Values{
		{}, {"path": {victim["path"]}, "offset": {"0"}}, {"path": {path.Dir(victim["path"])}}, {"path": {p.cluster.Dir}},
		{"frameworkId": {victim["framework_id"]}, "framework_id": {victim["framework_id"]}},
		{"slaveId": {victim["agent_id"]}, "slave_id": {victim["agent_id"]}}, {"container_id": {victim["container_id"]}},
		{"show_nested": {"true"}, "show_standalone": {"true"}, "limit": {"-1"}},
	}
	for name, rule := range table {
		for _, q := range queries {
			p.send(name, http.MethodGet, addr, name+"?"+q.Encode(), http.Header{"Accept": {"text/html, */*"}}, nil)
			if rule.Area == access.Write && !p.onlyReads {
				p.send(name, http.MethodPost, addr, name, http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, []byte(q.Encode()))
			}
		}
	}
}

// useAdminPaths asks for a backup, and for the documents of a support bundle.
func (p *prober) useAdminPaths(victim known) {
	m, a := p.cluster.Master, p.cluster.Agents[0]
	p.send(backup.Path, http.MethodPost, m, backup.Path, http.Header{}, nil)
	p.send(backup.StatusPath, http.MethodGet, m, backup.StatusPath, http.Header{}, nil)
	p.send(backup.ResumePath, http.MethodPost, m, backup.ResumePath+"?dry_run=true", http.Header{}, nil)
	for _, path := range []string{"/debug/log", "/flags", "/metrics"} {
		p.send(path, http.MethodGet, m, path, http.Header{}, nil)
		p.send(path, http.MethodGet, a, path, http.Header{}, nil)
		p.send("relayed "+path, http.MethodGet, m, web.RelayPath+"/"+victim["agent_id"]+path, http.Header{}, nil)
	}
}

// useUploads asks for the victim's named bundle at the paths of users, agents and masters.
func (p *prober) useUploads(victim known) {
	paths := []string{uploads.ListPath, uploads.MachinePath + "/status", uploads.MachinePath + "/files/" + victim["digest"]}
	for _, root := range []string{uploads.UserPath, uploads.AgentPath} {
		paths = append(paths, root+"/"+victim["upload"]+"/manifests/latest", root+"/x/blobs/"+victim["digest"])
	}
	for _, path := range paths {
		p.send(path, http.MethodGet, p.cluster.Master, path, http.Header{}, nil)
		// A refusal may repeat the owner. The transcript has no headers, so the query names it too.
		asVictim := http.Header{uploads.OwnerHeader: {uploads.OwnerValue(victim["principal"])}}
		p.send(path, http.MethodGet, p.cluster.Master, path+"?"+victim["principal"], asVictim, nil)
	}
}

// useCalls sends each type of call in each form, and asks for answers in both encodings.
func (p *prober) useCalls(addr, endpoint string, empty proto.Message, forms []known) {
	fields := empty.ProtoReflect().Descriptor().Fields()
	types := fields.ByName("type").Enum().Values()
	for i := range types.Len() {
		name := string(types.Get(i).Name())
		if p.onlyReads && !strings.HasPrefix(name, "GET_") && name != "READ_FILE" {
			continue
		}
		bodies := map[string]bool{}
		for _, form := range forms {
			if p.wouldDisturb(endpoint, name, form) {
				continue
			}
			for _, nested := range []bool{false, true} {
				call := empty.ProtoReflect().New()
				call.Set(fields.ByName("type"), protoreflect.ValueOfEnum(types.Get(i).Number()))
				f := filler{form, nested}
				for _, field := range []protoreflect.Name{"framework_id", "executor_id", protoreflect.Name(strings.ToLower(name))} {
					if fields.ByName(field) != nil {
						f.fillField(call, fields.ByName(field))
					}
				}
				bodies[string(must(proto.MarshalOptions{AllowPartial: true, Deterministic: true}.Marshal(call.Interface())))] = true
			}
		}
		for body := range maps.Keys(bodies) {
			for _, accept := range []string{asJSON, asProtobuf} {
				header := http.Header{"Content-Type": {asProtobuf}, "Accept": {accept}}
				if p.own != nil && name != "SUBSCRIBE" {
					header.Set("Mesos-Stream-Id", p.own.streamID)
				}
				p.send(endpoint+" "+name, http.MethodPost, addr, endpoint, header, []byte(body))
			}
		}
	}
}

// wouldDisturb reports whether a call could end the caller's own framework, take the victim's offers, or give the
// caller a secret with the name of the victim's.
func (p *prober) wouldDisturb(endpoint, call string, form known) bool {
	if call == "PUT_SECRET" || call == "PUT_SECRETS" {
		return form["principal"] == ""
	}
	id := form["framework_id"]
	if p.own == nil || id != "" && id != p.own.info.GetId().GetValue() {
		return false
	}
	return call == "TEARDOWN" || endpoint == "/api/v1/scheduler" && (call == "SUBSCRIBE" || call == "REVIVE" || call == "UPDATE_FRAMEWORK")
}

// valueOf returns what the caller knows for a field, or "".
func (k known) valueOf(field protoreflect.FieldDescriptor) string {
	if field.Message() != nil && field.Message().Name() == "FrameworkID" { // FrameworkInfo calls it id
		return k["framework_id"]
	}
	return k[string(field.Name())]
}

// filler fills a call with what a caller knows.
type filler struct {
	known
	nested bool // name a container in the known one, and list nested containers
}

// fill sets the fields of m that are required or known, and those that contain such a field directly.
func (f filler) fill(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		wanted := field.Cardinality() == protoreflect.Required || f.valueOf(field) != "" ||
			f.nested && field.Kind() == protoreflect.BoolKind
		if inner := field.Message(); inner != nil && field.IsList() && inner.Fields().ByName("task_id") != nil {
			wanted = f.known["task_id"] != ""
		}
		if wanted && !field.IsMap() {
			f.fillField(m, field)
		}
	}
}

func (f filler) fillField(m protoreflect.Message, field protoreflect.FieldDescriptor) {
	text := f.valueOf(field)
	switch {
	case field.IsList() && field.Message() != nil:
		f.fill(m.Mutable(field).List().AppendMutable().Message())
	case field.IsList():
	case field.Message() != nil && strings.HasSuffix(string(field.Message().Name()), "ID"):
		if text == "" && field.Cardinality() != protoreflect.Required {
			return
		}
		id := m.Mutable(field).Message()
		value, parent := id.Descriptor().Fields().ByName("value"), id.Descriptor().Fields().ByName("parent")
		if value == nil || value.Kind() != protoreflect.StringKind {
			f.fill(id)
			return
		}
		if parent != nil && f.nested {
			id.Set(value, protoreflect.ValueOf("inner"))
			id = id.Mutable(parent).Message()
		}
		id.Set(value, protoreflect.ValueOf(cmp.Or(text, "x")))
	case field.Message() != nil:
		f.fill(m.Mutable(field).Message())
	case field.Kind() == protoreflect.StringKind:
		m.Set(field, protoreflect.ValueOf(cmp.Or(text, "x")))
	case field.Kind() == protoreflect.BytesKind:
		m.Set(field, protoreflect.ValueOf([]byte("0123456789abcdef"))) // the length of a UUID
	case field.Kind() == protoreflect.BoolKind:
		m.Set(field, protoreflect.ValueOf(true))
	default:
		m.Set(field, m.NewField(field))
	}
}

// send records the answer to a request. It keeps reading an event stream until the test ends.
func (p *prober) send(what, method, addr, target string, header http.Header, body []byte) {
	where := "the agent's " + what
	if addr == p.cluster.Master {
		where = "the master's " + what
	}
	ctx, cancel := context.WithCancel(p.t.Context())
	req := must(http.NewRequestWithContext(ctx, method, "http://"+addr+target, bytes.NewReader(body)))
	req.Header = header
	req.Header.Set("Via", "1.1 test") // or `mezzo local` would recognize root
	if token := p.tokens[addr]; token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		p.t.Fatalf("%s: %v", where, err)
	}
	request := append([]byte(target), body...)
	p.record(where, request, fmt.Append(nil, resp.Header))
	if !strings.HasSuffix(what, " SUBSCRIBE") || resp.StatusCode != http.StatusOK {
		defer cancel()
		p.record(where, request, must(io.ReadAll(resp.Body)))
		return
	}
	p.streams.Go(func() {
		defer cancel()
		for records := recordio.NewReader(resp.Body, 64<<20); ; {
			record, err := records.Next()
			if err != nil {
				return
			}
			p.record(where, request, bytes.Clone(record))
		}
	})
}
