package taskinfo

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/effect"
)

var digest = "sha256:" + strings.Repeat("a", 64)

// service returns the service Web of the project shop. task has the JSON fields of its task.
func service(t *testing.T, task string) *spec.Service {
	t.Helper()
	p := spec.Project{Name: "shop", Services: []spec.Service{{Name: "Web"}}}
	text := `{"image": {"name": "x"}, ` + strings.ReplaceAll(task, "DIGEST", digest) + `}`
	if err := json.Unmarshal([]byte(text), &p.Services[0].Task); err != nil {
		t.Fatal(err)
	}
	p.SetDefaults()
	return &p.Services[0]
}

func build(s *spec.Service) (*v1.TaskInfo, error) {
	return Build(Launch{
		Task: "t", Agent: "a", Project: "shop", Service: s, Version: 2, Slot: 1, Size: api.Size{MemLimitMB: 64},
		Volumes: []effect.Volume{{DataClaim: labels.DataClaim{Name: "old"}, Existing: true}},
		Secret:  Reference,
	})
}

// words returns the text format of m with single spaces, because prototext varies them.
func words(m proto.Message) string {
	return strings.Join(strings.Fields(prototext.MarshalOptions{AllowPartial: true}.Format(m)), " ")
}

// TestBuild checks the fields of the v1 API that docs/reference/docker.md, docs/reference/network.md and docs/guides/uploads.md describe.
func TestBuild(t *testing.T) {
	for _, c := range []struct {
		name, task string
		want, not  []string
	}{
		{"defaults", `"command": []`, []string{
			`name:"shop/Web"`, `shell:false`, `key:"cpus" value:{value:inf}`, `key:"mem" value:{value:64}`, `nanoseconds:10000000000`,
			`key:"no-healthcheck" value:"false"`, `name:"mezzo/shop_default"`, `key:"mezzo.alias" value:"web"`,
			`key:"mezzo.service" value:"web.shop"`,
		}, []string{"entrypoint", "health_check"}},
		{"an entrypoint of several words", `"entrypoint": ["sh", "-c"], "command": ["a b"]`,
			[]string{`key:"entrypoint" value:"sh"`, `arguments:"-c" arguments:"a b"`}, []string{`arguments:"sh"`}},
		{"a user", `"options": [{"key": "user", "value": "1000:1000"}]`, []string{`user:"1000:1000"`}, nil},
		{"the image's check, with other times", `"health": {"interval": "5s", "retries": 9}`,
			[]string{`key:"health-interval" value:"5s"`, `key:"health-retries" value:"9"`, "no-healthcheck"}, []string{"health_check", "timeout"}},
		{"its own check", `"health": {"command": ["ping", "db"], "interval": "5s", "start_period": "1m"}`,
			[]string{`value:"ping" shell:false arguments:"ping" arguments:"db"`, "grace_period_seconds:65", "consecutive_failures:3"},
			[]string{"no-healthcheck"}},
		{"no check", `"health": {"disabled": true}`, nil, []string{"health"}},
		{"the host's network", `"network_mode": "host"`, nil, []string{"network", "mezzo.service"}},
		{"ports", `"ports": [{"published": 80, "target": 8}, {"target": 9},
			{"published": 53, "target": 5, "udp": true, "local": true, "host_ip": "127.0.0.1"}]`,
			[]string{`key:"mezzo.publish" value:"80:8"`, `key:"mezzo.publish_local" value:"127.0.0.1:53:5/udp"`}, []string{"0:9"}},
		{"a volume that must exist", `"mounts": [{"kind": "volume", "source": "old", "subpath": "db", "target": "/d"}]`,
			[]string{`key:"create" value:"false"`, `key:"subpath" value:"db"`}, nil},
		{"a new volume with a seed", `"mounts": [{"kind": "volume", "source": "new", "bundle": "DIGEST", "target": "/d"}]`,
			[]string{`name:"new"`, `name:"bundle://DIGEST"`}, []string{"create", "mode:RO"}},
		{"uploads", `"image": {"name": "shop/web", "digest": "DIGEST"},
			"mounts": [{"kind": "bundle", "bundle": "DIGEST", "subpath": "file", "target": "/f"}]`,
			[]string{`image:"upload://shop/web@DIGEST"`, `name:"bundle://DIGEST/file"`, "mode:RO"}, nil},
		{"a target that poses as an option", `"mounts": [{"kind": "anonymous", "target": "/a,source=/etc"}]`,
			[]string{`value:"type=volume,\"target=/a,source=/etc\""`}, nil},
		{"secrets", `"image": {"name": "x", "pull_secret": "login"}, "env": [{"name": "A", "secret": {"name": "s", "key": "A"}}]`,
			[]string{`reference:{name:"login"}`, `reference:{name:"s" key:"A"}`}, nil},
	} {
		info, err := build(service(t, c.task))
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		got := words(info)
		for _, want := range c.want {
			if !strings.Contains(got, strings.ReplaceAll(want, "DIGEST", digest)) {
				t.Errorf("%s: the task lacks %s: %s", c.name, want, got)
			}
		}
		for _, not := range c.not {
			if strings.Contains(got, not) {
				t.Errorf("%s: the task has %s: %s", c.name, not, got)
			}
		}
	}
}

func TestAllProblems(t *testing.T) {
	_, err := build(service(t, `"options": [{"key": "shm-size", "value": "big"}, {"key": "colour"}],
		"mounts": [{"kind": "volume", "source": "-", "target": "/a"}, {"kind": "bundle", "bundle": "x", "target": "/b"}]`))
	if got := Problems(err); len(got) != 4 {
		t.Errorf("got %d problems, want 4: %q", len(got), got)
	}
}

func TestUploads(t *testing.T) {
	got := Uploads(service(t, `"image": {"name": "Any Name", "digest": "DIGEST"},
		"mounts": [{"kind": "host", "source": "/a", "target": "/a"}, {"kind": "volume", "source": "v", "bundle": "DIGEST", "target": "/b"}],
		"directory": "DIGEST"`))
	if want := []string{"upload://image@" + digest, "bundle://" + digest, "bundle://" + digest}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPullHasOnlyTheImageAndTheUser(t *testing.T) {
	task := spec.Task{
		Image: spec.Image{Name: "db:2", PullSecret: "login"}, Command: []string{"migrate"}, Env: []spec.Variable{{Name: "A", Value: "b"}},
		Mounts:   []spec.Mount{{Kind: spec.VolumeMount, Source: "data", Target: "/data"}},
		Networks: []spec.Network{{Name: "back"}}, Ports: []spec.Port{{Published: 5432, Target: 5432}}, Health: &spec.Health{TCPPort: 5432},
		Options: []spec.Option{{Key: "user", Value: "postgres"}, {Key: "privileged", Value: "true"}},
	}
	info, err := BuildPull(Launch{Task: "t", Agent: "a", Project: "p", Service: &spec.Service{Name: "db", Task: task}, Secret: Reference})
	if err != nil {
		t.Fatal(err)
	}
	c := info.GetContainer()
	login := c.GetMesos().GetImage().GetDocker().GetConfig()
	if c.GetDocker().GetImage() != "db:2" || login == nil || info.GetCommand().GetUser() != "postgres" {
		t.Errorf("the image, its login or the user is missing: %v", info)
	}
	for _, word := range []string{"migrate", "variables", "/data", "back", "5432", "privileged", "mezzo.service"} {
		if strings.Contains(info.String(), word) {
			t.Errorf("the task has %q: %v", word, info)
		}
	}
}

func TestVariableWithTheAgentsHost(t *testing.T) {
	s := service(t, `"env": [{"name": "HOST", "value": "{{.Node.Hostname}}", "template": true}]`)
	info, err := Build(Launch{Task: "t", Agent: "a", Host: "n1.example", Project: "shop", Service: s, Secret: Reference})
	if got := info.GetCommand().GetEnvironment().GetVariables(); err != nil || len(got) != 1 || got[0].GetValue() != "n1.example" {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestReplica(t *testing.T) {
	s := service(t, `"env": [{"name": "A", "value": "{{.Task.Slot}} {{.Task.ID}} {{.Node.ID}}", "template": true},
		{"name": "B", "value": "{{.Task.Slot}}"}], "mounts": [{"kind": "volume", "source": "d-{{.Task.Slot}}", "target": "/d"}]`)
	l := Launch{
		Task: "shop.Web.2.abc", Agent: "S1", Host: "n1", Project: "shop", Service: s, Slot: 2, Replicas: 3,
		Volumes: []effect.Volume{{DataClaim: labels.DataClaim{Name: "d-2", Data: volumes.Identity{ID: "x"}}, Existing: true}},
		Writer:  "shop/Web", Secret: Reference,
	}
	info, err := Build(l)
	for _, want := range []string{
		`hostname:"shop-web-2"`, `value:"2 abc S1"`, `name:"B" value:"{{.Task.Slot}}"`, `name:"d-2"`, `key:"create" value:"false"`,
		`key:"mezzo.data" value:"{\"writer\":\"shop/Web\",\"volumes\":[{\"name\":\"d-2\",\"data\":{\"id\":\"x\"}}]}"`,
		`name:"MEZZO_REPLICA" value:"2"`, `name:"MEZZO_REPLICAS" value:"3"`,
	} {
		if err != nil || !strings.Contains(words(info), want) {
			t.Errorf("the task lacks %s: %s, %v", want, words(info), err)
		}
	}
	// After a restore, all replicas share the spec of the first one that is found.
	d, ok := Describe(&v1.Task{Name: info.Name, Labels: info.Labels, Container: info.Container})
	if got := d.Service.Task.Volumes(); !ok || !slices.Equal(got, s.Task.Volumes()) {
		t.Errorf("the found task has the volumes %q", got)
	}
	for task, want := range map[string]string{
		`"network_mode": "host"`: "", `"network_mode": "none"`: "shop-web-2",
		`"options": [{"key": "hostname", "value": "{{.Node.Hostname}}-{{.Task.Slot}}"}]`: "n1-2",
	} {
		l.Service = service(t, task)
		if info, err := Build(l); err != nil || info.GetContainer().GetHostname() != want {
			t.Errorf("%s: got the host name %q, %v", task, info.GetContainer().GetHostname(), err)
		}
	}
}
