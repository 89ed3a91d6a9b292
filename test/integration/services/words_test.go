package services

import (
	"regexp"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

const dayFile = `name: day
services:
  web:
    image: upload://busybox
    command: sh -c 'httpd; echo ready; exec sleep 9999'
    init: true
    ports: ["8080:80"]
    volumes: ["data:/data"]
  report:
    image: upload://busybox
    command: echo done
    x-mezzo: {schedule: "@yearly"}
volumes:
  data:
`

const troubleFile = `name: trouble
services:
  huge: {image: "upload://busybox", deploy: {resources: {reservations: {memory: 64G}}}}
  crash: {image: "upload://busybox", command: "sh -c 'exit 3'"}
`

// internalWord matches lines with other words of the implementation: a field or a call of the API, a status of HTTP, or the
// name under which the network knows a service.
var internalWord = regexp.MustCompile(`.*(its scheduler|max_completion_time|call [A-Z_]+ at|\b4\d\d [A-Z][a-z]|\bweb\.day\b).*`)

// TestNoMesosWords types what a person with an application types in a day, mistakes included, and reads all that it prints.
func TestNoMesosWords(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		n.Busybox()
		n.Write("day.yaml", dayFile)
		n.Write("trouble.yaml", troubleFile)
		ann, vic := c.AddUser(c.Client, "ann"), c.AddUser(c.Client, "vic", "--access=viewer")
		read := func(do func(string, ...string) string, line string, want ...string) {
			t.Helper()
			out := do(line, want...)
			for _, found := range append(testenv.MesosWords(out), internalWord.FindAllString(out, -1)...) {
				t.Errorf("%s: %s", line, found)
			}
		}
		read(ann.Succeeds, "mezzo whoami && mezzo teams && mezzo ps && mezzo services && mezzo volumes && mezzo secrets && mezzo images")
		read(ann.Succeeds, "mezzo image push busybox.tar && mezzo images && echo x | mezzo secret put key && mezzo secrets")
		read(ann.Succeeds, "mezzo up -f day.yaml", "healthy")
		read(ann.Succeeds, "mezzo up -d -f trouble.yaml", "huge is larger than every agent", "the largest agent has 8GiB")
		read(ann.Succeeds, "mezzo queue run report && mezzo run --name=once upload://busybox echo hello", "hello")
		read(ann.Succeeds, "mezzo run -d --name=big --cpus=100 upload://busybox true")
		c.Until("one service waits, and the other has crashed", func() bool {
			out := ann.Succeeds("mezzo services trouble")
			return strings.Contains(out, "too small") && strings.Contains(out, "status 3")
		})
		for _, list := range []string{"services", "addresses", "ports"} {
			read(ann.Succeeds, "mezzo network "+list, "day/web")
		}
		for line := range strings.SplitSeq("services, services -a, services events, queue, queue report, ps, ps -a, ps -o wide, top --once, "+
			"volumes, network, network addresses, network ports, agents, describe web, describe web.1, describe report, describe huge, "+
			"describe crash, describe once, describe big, logs web, exec web.1 true, kill big, kill web.1, "+
			"restart web, scale web=0, ps -a, describe web, services events, down -f trouble.yaml", ", ") {
			read(ann.Succeeds, "mezzo "+line)
		}
		for line := range strings.SplitSeq("describe nope, logs nope, logs web.7, exec nope sh, exec once sh, kill nope, scale nope=1, "+
			"rollback report, services nope, volume rm nope, volume rm day_data, secret rm nope, image rm nope, run upload://nope, run upload://busybox nope, "+
			"run --secret nope upload://busybox true, run -v /etc:/etc upload://busybox true, up -f day.yaml --team nope, user ls", ", ") {
			read(ann.Fails, "mezzo "+line)
		}
		read(ann.Fails, "mezzo logs day/nope", `"day/nope": no such service or task`, "`mezzo services`")
		read(ann.Fails, "mezzo run --timeout=1s upload://busybox sleep 999", "longer than its time limit of 1s")
		read(vic.Fails, "echo x | mezzo secret put --team default key", "vic may not store secrets")
		read(ann.Fails, "echo wrong | mezzo login ann", "wrong user name or secret")
		read(vic.Fails, "mezzo scale --team default day/web=1", "vic may not change the services of team default", "an admin runs: mezzo ")
		read(vic.Fails, "mezzo logs --team default once", "an admin runs: mezzo user set vic --access member")
		read(ann.Succeeds, "mezzo down -v -f day.yaml")
	})
}
