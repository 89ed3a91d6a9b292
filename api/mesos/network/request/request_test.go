package request_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
)

// describe returns r as one line.
func describe(r request.Request) string {
	var words, ports []string
	for _, n := range r.Networks {
		words = append(words, strings.Join(append([]string{n.Name}, n.Aliases...), ","))
	}
	for _, n := range r.CNI {
		words = append(words, fmt.Sprintf("cni:%s%v%v", n.Name, n.Ports, n.Addresses))
	}
	if r.LoopbackOnly {
		words = append(words, "none")
	}
	if r.OnHost() {
		words = append(words, "host")
	}
	if r.Service != "" {
		words = append(words, "service="+r.Service)
	}
	if r.Project != "" || len(r.ProjectNames)+len(r.Hostnames) > 0 || r.RoundRobin {
		words = append(words, fmt.Sprint(r.Naming))
	}
	for _, p := range r.Ports {
		ports = append(ports, []string{"everywhere=", "local=", "mapped="}[p.Scope]+p.String())
	}
	slices.Sort(ports)
	return strings.Join(append(words, ports...), " ")
}

func label(key, value string) string { return fmt.Sprintf("labels{key:%q value:%q}", key, value) }
func labels(list ...string) string   { return "labels{" + strings.Join(list, " ") + "}" }
func option(key, value string) string {
	return fmt.Sprintf("parameters{key:%q value:%q}", key, value)
}
func mesos(infos string) string { return "container{type:MESOS " + infos + "}" }
func docker(fields, infos string) string {
	return "container{type:DOCKER docker{" + fields + "} " + infos + "}"
}

const (
	mezzo   = `network_infos{name:"mezzo"}`
	site    = `network_infos{name:"site"}`
	mapping = `port_mappings{host_port:31000 container_port:80}`
)

// cases lists tasks, and what they ask for or a part of the error. A task's executor is that of its group.
var cases = []struct{ task, want string }{
	{"", "host"},
	{`discovery{name:"web"}`, "host"},
	{mesos(`network_infos{}`), "host"},
	{mesos(mezzo) + `discovery{name:"My App..prod"}`, "mezzo service=my-app.prod"},
	{labels(label("mezzo.service", "Web")) + `discovery{name:"other"}`, "mezzo service=web"},
	{labels(label("mezzo.publish", "53:5353/udp"), label("mezzo.publish_local", "127.0.0.1:53:53")),
		"mezzo everywhere=53:5353/udp local=127.0.0.1:53:53"},
	{`discovery{name:"web" ports{ports{number:80 ` + labels(label("mezzo.publish", "8080")) + `}}}`, "mezzo service=web everywhere=8080:80"},
	{mesos(`network_infos{name:"mezzo/back" ip_addresses{protocol:IPv4} ` + mapping + labels(label("mezzo.alias", "DB")) + `}` + site),
		"mezzo/back,db cni:site[][] mapped=31000:80"},
	{mesos(`network_infos{name:"site" ip_addresses{ip_address:"fd00::1"} ` + mapping + `}`), "cni:site[31000:80][fd00::1]"},
	{docker("network:BRIDGE "+mapping, site), "mezzo mapped=31000:80"},
	{docker("network:USER "+mapping, site), "cni:site[31000:80][]"},
	{docker("network:HOST port_mappings{host_port:80 container_port:80}", site), "host"},
	{docker("network:BRIDGE "+option("net", "none"), ""), "none"},
	{docker(option("p", "8080:80")+option("network-alias", "web"), ""), "mezzo,web local=8080:80"},
	{docker("network:HOST "+option("network", "mezzo/a")+option("network", "bridge"), ""), "mezzo/a mezzo"},
	{`executor{type:DEFAULT ` + mesos(mezzo) + `}` + labels(label("mezzo.service", "web")), "mezzo service=web"},
	{`executor{type:CUSTOM}` + mesos(mezzo), "host"},
	{mesos(mezzo) + labels(label("mezzo.project", "shop"), label("mezzo.project_names", "db,Web"), label("mezzo.hostname", "Web-1"),
		label("mezzo.round_robin", "true")), "mezzo {shop [db web] [web-1] true}"},
	{labels(label("mezzo.project", "any text")), "host"},

	{mesos(mezzo) + labels(label("mezzo.hostname", "a b")), "error: not a DNS name"},
	{mesos(mezzo) + labels(label("mezzo.project_names", strings.Repeat("a,", 300))), "error: the limit is 256"},
	{`executor{type:DEFAULT}` + mesos(mezzo), "error: share one network"},
	{`executor{type:DEFAULT}` + labels(label("mezzo.service", "web")), "error: needs the network mezzo"},
	{docker("network:HOST", "") + labels(label("mezzo.publish", "80:80")), "error: needs the network mezzo"},
	{docker("network:HOST", mezzo), "error: ask for BRIDGE"},
	{docker("network:HOST "+mapping, ""), "error: ask for the network BRIDGE"},
	{docker("network:NONE "+mapping, ""), "error: must be empty"},
	{docker("network:USER", ""), "error: needs the name"},
	{docker(option("network", "container:other"), ""), "error: want mezzo, mezzo/NAME"},
	{mesos(mezzo + mezzo), "error: listed twice"},
	{mesos(`network_infos{name:"../x"}`), "error: want mezzo, mezzo/NAME"},
	{mesos(`network_infos{` + mapping + `}`), "error: name is missing"},
	{mesos(`network_infos{name:"mezzo" ip_addresses{protocol:IPv6}}`), "error: or a CNI network"},
	{mesos(`network_infos{name:"mezzo" port_mappings{host_port:65616 container_port:80}}`), "error: from 1 to 65535"},
	{mesos(strings.Repeat(site, 17)), "error: the limit is 16"},
	{labels(strings.Repeat(label("mezzo.publish", "1:1"), 257)), "error: the limit is 256"},
	{labels(label("mezzo.publish", "127.0.0.1:80:80")), "error: only mezzo.publish_local"},
	{labels(label("mezzo.publish", "80:80"), label("mezzo.publish_local", "127.0.0.1:80:81")), "error: used twice"},
	{labels(label("mezzo.publish", "80")), "error: such as 8080:80"},
	{labels(label("mezzo.service", "a b")), "error: not a DNS name"},
	{labels(label("mezzo.alias", "a")), "error: network_infos"},
}

func parse(t testing.TB, text string) *v1.TaskInfo {
	t.Helper()
	task := &v1.TaskInfo{}
	if err := (prototext.UnmarshalOptions{AllowPartial: true}).Unmarshal([]byte(text), task); err != nil {
		t.Fatal(err)
	}
	return task
}

func TestOfTask(t *testing.T) {
	for _, c := range cases {
		task := parse(t, c.task)
		r, err := request.OfTask(task, task.GetExecutor())
		if part, fails := strings.CutPrefix(c.want, "error: "); fails {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("%.200s: got %v, want an error with %q", c.task, err, part)
			}
		} else if got := describe(r); got != c.want || err != nil {
			t.Errorf("%s: got %q, %v, want %q", c.task, got, err, c.want)
		}
	}
}

// FuzzRoundTrip checks that every request that can be read can also be written, and is then read the same.
func FuzzRoundTrip(f *testing.F) {
	for _, c := range cases {
		data, _ := proto.MarshalOptions{AllowPartial: true}.Marshal(parse(f, c.task))
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		task := &v1.TaskInfo{}
		if (proto.UnmarshalOptions{AllowPartial: true}).Unmarshal(data, task) != nil {
			return
		}
		r, err := request.OfTask(task, task.GetExecutor())
		if err != nil {
			if !errors.Is(err, errs.Invalid) && !errors.Is(err, errs.Unsupported) {
				t.Fatalf("error without a class: %v", err)
			}
			return
		}
		built := parse(t, docker("", ""))
		if err := r.Apply(built); err != nil {
			t.Fatal(err)
		}
		if again, err := request.OfTask(built, nil); describe(again) != describe(r) || err != nil {
			t.Fatalf("wrote %q, read %q, %v", describe(r), describe(again), err)
		}
	})
}

// TestReplaceMesosBridge checks what a launch asks for on an agent that has no CNI network mesos-bridge.
func TestReplaceMesosBridge(t *testing.T) {
	const bridge = `network_infos{name:"mesos-bridge" port_mappings{host_port:31000 container_port:80}} `
	for _, row := range []struct{ task, executor, want string }{
		{task: mesos(bridge), want: "mezzo mapped=31000:80"},
		{executor: mesos(bridge), want: "mezzo mapped=31000:80"},
		{task: docker("network:USER", bridge), want: "mezzo mapped=31000:80"},
		{task: mesos(bridge + `network_infos{name:"lab"}`), want: "mezzo cni:lab[][] mapped=31000:80"},
		{task: docker("network:HOST", bridge), want: "host"},
		// Nobody has checked the permission for this port, because the task was invalid.
		{task: mesos(bridge) + labels(label("mezzo.publish", "80:80")), want: "invalid"},
		{task: labels(label("mezzo.publish", "80:80")), executor: mesos(bridge), want: "invalid"},
	} {
		task := parse(t, row.task)
		var executor *v1.ExecutorInfo
		if row.executor != "" {
			executor = &v1.ExecutorInfo{Type: v1.ExecutorInfo_DEFAULT.Enum(), Container: parse(t, row.executor).GetContainer()}
		}
		request.ReplaceMesosBridge(executor, []*v1.TaskInfo{task})
		got := "invalid"
		if r, err := request.OfTask(task, executor); err == nil {
			got = describe(r)
		}
		if got != row.want {
			t.Errorf("task %s, executor %s: got %q, want %q", row.task, row.executor, got, row.want)
		}
	}
}
