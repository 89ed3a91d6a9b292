package e2e

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
)

// TestNetwork runs two nginx on port 80 of one agent in a closed cluster, and reaches them by name. With
// several nodes (`go run ./test/e2e/vm up -n 2`), the client is on another agent.
func TestNetwork(t *testing.T) {
	testenv.Long(t)
	nginx := apps.SlimNginx(t)
	c := &closedCluster{suite: setup(t).secondCluster(t, "network"), t: t}
	t.Cleanup(c.remove)
	if err := c.node.Push(t.Context(), nginx, installDir+"/nginx.tar"); err != nil {
		t.Fatal(err)
	}
	c.startUnit("master", "--port=5060") // the VMs are in 10.64.0.0/10, so the master must choose another range
	c.awaitOutput("--join=", "mezzo token --work_dir=master")
	join := fmt.Sprintf("--master=%s --port=5061 --containerd=private %s", c.master, c.joinFlag())
	c.startUnit("agent", join+" --hostname=servers")
	c.awaitOutput("ACTIVE", "mezzo agents")

	const run = "mezzo run --cpus=0.5 --mem=64 "
	for i, name := range []string{"one", "two"} {
		c.do(fmt.Sprintf("%s -d --wait=1h --name=%s --service=%[2]s -p 808%d:80 file://%s/nginx.tar", run, name, i, installDir))
		t.Cleanup(func() { _, _ = c.node.Output(context.Background(), "sh", "-c", c.script("mezzo kill "+name)) }) // it may have failed
		c.awaitOutput("nginx", fmt.Sprintf("timeout 9 busybox wget -SqO- http://127.0.0.1:808%d/", i))
	}
	address := regexp.MustCompile(`(\d+\.\d+\.\d+\.\d+) +mezzo`).FindStringSubmatch(c.do("mezzo ps -o wide"))
	if address == nil {
		t.Fatalf("no task has an address:\n%s", c.do("mezzo ps -o wide"))
	}

	t.Log("their tenant reaches them, but neither another tenant nor the host's network does")
	const own = "--network=mezzo "
	c.do("mezzo team add other")
	for _, flags := range []string{own, "--team=other --network=mezzo ", "", "--host-files "} {
		program := plainImage + " "
		if strings.Contains(flags, "host-files") {
			program = "-- "
		}
		want := map[bool]string{true: "reached", false: "apart"}[flags == own]
		timeout := map[bool]string{true: "600", false: "5"}[flags == own]
		script := "busybox true; timeout " + timeout + " busybox wget -qO/dev/null http://" + address[1] + "/ && echo reached || echo apart"
		if got := c.do(run + "-q " + flags + program + "sh -ec '" + script + "'"); got != want {
			t.Errorf("a task with the flags %q prints %q, want %s", flags, got, want)
		}
	}

	if len(c.Nodes) > 1 {
		t.Log("the client runs on another agent")
		other := &closedCluster{suite: c.secondCluster(t, "network"), t: t}
		other.node = c.Nodes[1]
		t.Cleanup(other.remove)
		ctx, cancel := context.WithTimeout(t.Context(), c.ScaleTimeout(time.Minute))
		defer cancel()
		if err := other.install(ctx); err != nil {
			t.Fatal(err)
		}
		other.startUnit("agent", join+" --hostname=clients --resources='cpus:100'") // only it has capacity for the client
		c.awaitOutput("clients", "mezzo agents")
		other.awaitOutput("nginx", "timeout 9 busybox wget -SqO- http://127.0.0.1:8080/")
	}
	cpus := map[bool]string{false: "0.5", true: "50"}[len(c.Nodes) > 1]
	got := c.do("mezzo run -q --network=mezzo --cpus=" + cpus + " " + plainImage +
		" sh -ec 'for name in one two; do wget -qO/dev/null http://$name/; echo $name; done'")
	if got != "one\ntwo" {
		t.Errorf("the client has reached %q, want one and two", got)
	}
}
