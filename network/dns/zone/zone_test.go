package zone

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"mezzo/api/wire/routes"
	"mezzo/network/view"
)

// cluster is a view with a Zone that follows it.
type cluster struct {
	view *view.View
	Zone
}

type fataler interface{ Fatal(...any) }

var dotted = regexp.MustCompile(`address: ([0-9.]+)`)

// send applies a Part in the text format, in which addresses may be dotted, to one network.
func (c *cluster) send(t fataler, tenant, network, text string) {
	text = dotted.ReplaceAllStringFunc(text, func(s string) string {
		return fmt.Sprint("address: ", routes.Number(netip.MustParseAddr(s[len("address: "):])))
	})
	part := &routes.Part{}
	if err := prototext.Unmarshal([]byte(text), part); err != nil {
		t.Fatal(err)
	}
	part.Version = &routes.Version{Topic: &routes.Topic{Tenant: []byte(tenant), Network: network}}
	encoded, err := proto.Marshal(part)
	if err != nil {
		t.Fatal(err)
	}
	if c.view == nil {
		c.view = view.New()
	}
	plan := &routes.Plan{Range: routes.NewPrefix(netip.MustParsePrefix("10.64.0.0/10"))}
	if err := c.view.Apply(&routes.Update{Plan: plan, Used: []*routes.Prefix{plan.Range}, Parts: [][]byte{encoded}}); err != nil {
		t.Fatal(err)
	}
	c.Apply(c.view.Take())
}

var hash = regexp.MustCompile(`-[a-z2-7]{8}\b`)

// show returns an Answer as text.
func show(a Answer) string {
	switch {
	case !a.Exists && a.Authority == "":
		return "forward"
	case !a.Exists:
		return "no such name"
	}
	var words []string
	for _, addr := range a.Addresses {
		words = append(words, addr.String())
	}
	for _, t := range a.Targets {
		words = append(words, fmt.Sprintf("%s:%d=%s", t.Host, t.Port, t.Address))
	}
	return hash.ReplaceAllString(strings.TrimSpace(strings.Join(append(words, a.Name), " ")), "-HASH")
}

// TestNames checks every form of name, as in docs/guides/network.md. The forms in the domain mesos come from the page
// "Service Naming" of Mesos-DNS.
func TestNames(t *testing.T) {
	var c cluster
	const onAgent = `agent_id: "5ea8-S7" peer { host: "\300\000\002\007" } framework_name: "Marathon.Prod"` // 192.0.2.7
	const web = `services { name: "web" address: 10.127.0.2
		networks { network: "mezzo/shop" aliases: "www.example.com" } networks { network: "mezzo" } }`
	c.send(t, "a", "mezzo/shop", web+`
		services { name: "db.shop" address: 10.127.0.3 networks { network: "mezzo/shop" aliases: "db" } }
		services { name: "old" address: 10.127.0.9 idle_since: 1 networks { network: "mezzo/shop" aliases: ["db", "gone"] } }
		endpoints { id: 1 address: 10.64.1.1 service: "web" ready: true name: "web" `+onAgent+` }
		endpoints { id: 2 address: 10.64.1.2 service: "web" ready: true name: "web" `+onAgent+` }
		endpoints { id: 3 address: 10.64.1.3 service: "web" name: "web" `+onAgent+` }
		endpoints { id: 4 address: 10.64.1.4 service: "web" ready: true suspect: true name: "web" `+onAgent+` }
		endpoints { id: 5 address: 10.64.1.5 service: "db.shop" ready: true suspect: true }
		endpoints { id: 6 address: 10.64.1.6 networks { network: "mezzo/shop" aliases: "peer" } }
		endpoints { id: 7 networks { network: "mezzo/shop" aliases: "unconnected" } }
		endpoints { id: 8 address: 10.64.1.8 ready: true name: "API_server.v2!" host_ports: 31000 `+onAgent+` }
		endpoints { id: 9 address: 10.64.1.9 ready: true name: "x" discovery_name: "my_job.test" host_ports: 31001 `+onAgent+`
			ports { name: "http" number: 80 protocol: "tcp" } ports { number: 53 } }`)
	c.send(t, "a", "mezzo/blog", `services { name: "db.blog" address: 10.127.0.4 networks { network: "mezzo/blog" aliases: "db" } }`)
	c.send(t, "a", "mezzo", web)
	c.send(t, "b", "mezzo/shop", `services { name: "mine" address: 10.127.0.5 }`)
	m1, m2 := netip.MustParseAddrPort("192.0.2.1:5050"), netip.MustParseAddrPort("192.0.2.2:5050")
	c.SetMasters(m2, []netip.AddrPort{m2, m1})

	in := func(tenant string, networks ...string) Client { return Client{Tenant: tenant, Networks: networks} }
	shop, blog := in("a", "mezzo/shop"), in("a", "mezzo/blog")
	both, stranger := in("a", "mezzo/blog", "mezzo/shop", "mezzo"), in("b", "mezzo/shop")
	const job = "my-job-test-HASH-s7.marathon.prod."
	for _, tt := range []struct {
		client     Client
		name, want string
	}{
		{shop, "web", "10.127.0.2"},
		{shop, "web.mezzo.internal", "10.127.0.2"},
		{shop, "web.shop.mezzo.internal", "10.127.0.2"},
		{both, "web.default.mezzo.internal", "10.127.0.2"},
		{shop, "www.example.com", "10.127.0.2"},
		{shop, "example.com", "forward"},
		{shop, "web.example.com", "forward"},
		{shop, "nothing.mezzo.internal", "no such name"},

		// Each project has its own db. A service without tasks keeps only the names that no other has.
		{shop, "db", "10.127.0.3"},
		{blog, "db", "10.127.0.4"},
		{both, "db", "10.127.0.4"},
		{both, "db.shop.mezzo.internal", "10.127.0.3"},
		{blog, "db.shop.mezzo.internal", "no such name"},
		{blog, "web", "forward"},
		{shop, "gone", "10.127.0.9"},

		// Only ready tasks are listed, and those of a silent agent only if there is no other.
		{shop, "tasks.web", "10.64.1.1 10.64.1.2"},
		{shop, "tasks.www.example.com", "10.64.1.1 10.64.1.2"},
		{shop, "tasks.db", "10.64.1.5"},
		{shop, "tasks.gone", ""},
		{shop, "peer", "10.64.1.6"},
		{shop, "tasks.peer", ""},
		{shop, "unconnected", "forward"},

		{shop, "2.0.127.10.in-addr.arpa", "web.mezzo.internal"},
		{shop, "3.1.64.10.in-addr.arpa", "web-HASH.task.mezzo.internal"},
		{shop, "99.1.64.10.in-addr.arpa", "no such name"},
		{shop, "1.2.0.192.in-addr.arpa", "forward"},

		{shop, "web.marathon.prod.mesos", "10.64.1.1 10.64.1.2"},
		{shop, "web.marathon.prod.slave.mesos", "192.0.2.7"},
		{shop, "api-server-v2.marathon.prod.mesos", "10.64.1.8"},
		{shop, "_api-server-v2._udp.marathon.prod.mesos", "api-server-v2-HASH-s7.marathon.prod.slave.mesos:31000=192.0.2.7"},
		{shop, "my-job-test.marathon.prod.mesos", "10.64.1.9"},
		{shop, "my_job.test.marathon.prod.mesos", "10.64.1.9"},
		{shop, "x.marathon.prod.mesos", "no such name"},
		{shop, "_my-job-test._tcp.marathon.prod.mesos", job + "mesos:53=10.64.1.9 " + job + "mesos:80=10.64.1.9"},
		{shop, "_my-job-test._udp.marathon.prod.mesos", job + "mesos:53=10.64.1.9"},
		{shop, "_http._my-job-test._tcp.marathon.prod.mesos", job + "mesos:80=10.64.1.9"},
		{shop, "_my-job-test._tcp.marathon.prod.slave.mesos", job + "slave.mesos:31001=192.0.2.7"},
		{stranger, "leader.mesos", "192.0.2.2"},
		{stranger, "master.mesos", "192.0.2.1 192.0.2.2"},
		{stranger, "master0.mesos", "192.0.2.1"},
		{stranger, "_leader._tcp.mesos", "leader.mesos:5050=192.0.2.2"},

		// Another tenant's network of the same name shares nothing, and neither does another network.
		{stranger, "mine", "10.127.0.5"},
		{stranger, "web", "forward"},
		{stranger, "web.shop.mezzo.internal", "no such name"},
		{stranger, "web.marathon.prod.mesos", "no such name"},
		{stranger, "3.1.64.10.in-addr.arpa", "no such name"},
		{blog, "web.marathon.prod.mesos", "no such name"},
	} {
		a := c.Lookup(tt.client, tt.name)
		if got := show(a); got != tt.want {
			t.Errorf("%v asks for %s: got %q, want %q", tt.client, tt.name, got, tt.want)
		}
		for _, to := range a.Targets {
			if got := show(c.Lookup(tt.client, to.Host)); got != to.Address.String() {
				t.Errorf("the target %s leads to %q, want %s", to.Host, got, to.Address)
			}
		}
		if a.Name != "" {
			if back := c.Lookup(tt.client, a.Name).Addresses; len(back) != 1 || reverse(back[0]) != tt.name {
				t.Errorf("%s points to %s, which leads to %v", tt.name, a.Name, back)
			}
		}
	}
}

// TestProjects checks names whose answer differs by client. Under Docker Compose, a project's names lead to its containers from
// their start.
func TestProjects(t *testing.T) {
	var c cluster
	service := func(network, name string, number int, more string) {
		short, _ := splitService(name)
		c.send(t, "a", network, fmt.Sprintf(`services { name: %q address: 10.127.0.%d networks { network: %q aliases: %q } %s }`,
			name, number, network, short, more))
	}
	task := func(network, name string, number int, more string) {
		_, project := splitService(name)
		c.send(t, "a", network, fmt.Sprintf(`endpoints { id: %d address: 10.64.1.%[1]d service: %q project: %q %s }`,
			number, name, project, more))
	}
	const own, proxy = "mezzo/shop_default", "mezzo/proxy"
	for i, name := range []string{"db.wiki", "cache.wiki", "queue.wiki", "mail.wiki", "app.wiki", "app.shop"} {
		service(proxy, name, 20+i, "")
	}
	for i, name := range []string{"db.shop", "web.shop", "etcd.shop", "pool.shop"} {
		service(own, name, 1+i, "")
	}
	service(own, "cache.shop", 5, "idle_since: 1")
	service(own, "mail.shop", 6, "idle_since: 1")
	task(own, "web.shop", 1, `ready: true hostnames: "shop-web-1"`)
	task(own, "web.shop", 2, `hostnames: "shop-web-2"`)
	task(own, "web.shop", 3, `hostnames: "shop-web-1"`) // it will replace the first
	task(own, "etcd.shop", 4, `hostnames: "shop-etcd-1"`)
	task(own, "etcd.shop", 5, `hostnames: "shop-etcd-1" ready: true suspect: true ended: true`)
	task(own, "pool.shop", 6, `round_robin: true ready: true`)
	task(own, "pool.shop", 7, `round_robin: true`)
	task(own, "db.shop", 8, `ready: true hostnames: ["db", "shop-db-1"]`)

	from := func(number int, project string, names ...string) Client {
		address := netip.AddrFrom4([4]byte{10, 64, 1, byte(number)})
		return Client{Tenant: "a", Networks: []string{proxy, own}, Address: address, Project: project, ProjectNames: names}
	}
	app, visitor := from(50, "shop", "app", "cache", "db", "queue"), from(51, "blog")
	for _, tt := range []struct {
		client     Client
		name, want string
	}{
		// The project's own service wins, also while it has no task, and before its first.
		{app, "db", "10.127.0.1"},
		{app, "app", "10.127.0.25"},
		{app, "cache", "10.127.0.5"},
		{app, "queue", "forward"},
		{app, "tasks.queue", "forward"},
		{app, "mail", "10.127.0.23"}, // its own has left the project
		{app, "db.proxy", "10.127.0.20"},
		{app, "db.wiki", "10.127.0.20"},
		{visitor, "db", "10.127.0.20"},
		{visitor, "db.shop_default", "10.127.0.1"},

		// A task's own names are its own address.
		{from(2, "shop"), "web", "10.64.1.2"},
		{from(2, "shop"), "shop_web.mezzo.internal", "10.64.1.2"},
		{from(2, "shop"), "web.shop", "10.127.0.2"},
		{from(3, "shop"), "shop-web-1", "10.64.1.3"},
		{from(8, "shop"), "db", "10.64.1.8"},

		{app, "shop_web", "10.127.0.2"},
		{app, "shop-web-1", "10.64.1.1"},
		{app, "shop-web-2", "10.64.1.2"},
		{visitor, "shop-etcd-1", "10.64.1.4"},

		// Replicas see all of each other. The project gets unready tasks only if there is no other, and others never.
		{from(2, "shop"), "tasks.web", "10.64.1.1 10.64.1.2 10.64.1.3"},
		{app, "tasks.shop_web", "10.64.1.1"},
		{app, "tasks.etcd", "10.64.1.4"},
		{visitor, "tasks.etcd", ""},
		{app, "pool", "10.64.1.6"},
		{from(7, "shop"), "pool", "10.64.1.6 10.64.1.7"},
	} {
		if got := show(c.Lookup(tt.client, tt.name)); got != tt.want {
			t.Errorf("%v asks for %s: got %q, want %q", tt.client, tt.name, got, tt.want)
		}
	}
}

// TestFollowsChanges checks that a Zone that has seen any history answers like one that has seen only the end,
// and that it keeps nothing of what was removed.
func TestFollowsChanges(t *testing.T) {
	names := []string{"x", "y", "tasks.x", "tasks.y", "x.f.mesos", "1.1.64.10.in-addr.arpa", "1.0.127.10.in-addr.arpa"}
	client := Client{Tenant: "a", Networks: []string{"mezzo"}}
	rapid.Check(t, func(t *rapid.T) {
		var c cluster
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			n, ready := rapid.IntRange(1, 3).Draw(t, "n"), rapid.Bool().Draw(t, "ready")
			name := rapid.SampledFrom(names[:2]).Draw(t, "name")
			task := fmt.Sprintf(`endpoints { id: %d address: 10.64.1.%[1]d ready: %v name: %q framework_name: "f" `, n, ready, name)
			c.send(t, "a", "mezzo", rapid.SampledFrom([]string{
				task + fmt.Sprintf(`service: %q }`, name),
				task + fmt.Sprintf(`networks { network: "mezzo" aliases: %q } }`, name),
				fmt.Sprintf(`services { address: 10.127.0.%d name: %q }`, n, name),
				fmt.Sprintf(`removed_endpoints: %d`, n), `replace: true`, `drop: true`,
			}).Draw(t, "part"))
			if rapid.Bool().Draw(t, "no lookup") {
				continue
			}
			fresh := Zone{snapshot: c.snapshot}
			for _, name := range names {
				if got, want := show(c.Lookup(client, name)), show(fresh.Lookup(client, name)); got != want {
					t.Fatalf("%s: got %q, want %q", name, got, want)
				}
			}
			for id, x := range c.indexes {
				if want := fresh.indexes[id]; want == nil || len(x.byName) != len(want.byName) || len(x.seen) != len(want.seen) ||
					*x.bytes != *want.bytes {
					t.Fatalf("the index has leftovers: %v", x.byName)
				}
			}
		}
	})
}

// FuzzLabel checks that Label returns a valid label, and leaves a valid one alone. Its first seeds are
// examples of Mesos-DNS's documentation.
func FuzzLabel(f *testing.F) {
	long := strings.Repeat("a", 62)
	for text, want := range map[string]string{
		"apiserver.myservice": "apiserver-myservice", "marathon-0.7.5": "marathon-0-7-5", "--Ünï_ code--": "n-code", "4a--b": "4a--b",
		"!": "", long + "--bc": long + "b",
	} {
		if got := Label(text); got != want {
			f.Errorf("Label(%q) = %q, want %q", text, got, want)
		}
		f.Add(text)
	}
	valid := regexp.MustCompile(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)?$`)
	f.Fuzz(func(t *testing.T, text string) {
		if got := Label(text); !valid.MatchString(got) || valid.MatchString(text) && got != text {
			t.Errorf("Label(%q) = %q", text, got)
		}
	})
}
