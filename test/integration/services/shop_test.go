package services

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/images/imagetest/apps"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

var runShop = flag.Bool("shop", false, "run TestShop, which takes minutes")

// TestShop deploys nginx, an app, redis and PostgreSQL from the Compose file in testdata/shop. Customers keep ordering
// through an update, a bad version, a drain, and the leader's loss of power during another update. No request may fail,
// and no order may be lost.
func TestShop(t *testing.T) {
	if !*runShop {
		t.Skip("takes minutes: run `make shop`")
	}
	images := fmt.Sprintf("NGINX=%s\nREDIS=%s\nPOSTGRES=%s\n",
		apps.Image(t, apps.Nginx), apps.Image(t, apps.Redis), apps.Image(t, apps.Postgres))
	server := filepath.Join(native.Cache(t), "shop-server")
	build := exec.Command("go", "build", "-o", server, "./testdata/shop/app")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{})
		admin, dir := logIn(t, c, netns.Principal, c.Secret), filepath.Join(n.Dir, "shop")
		source, err := filepath.Abs("testdata/shop")
		if err != nil {
			t.Fatal(err)
		}
		n.Client.Sh(fmt.Sprintf("cp -r '%s' %s; cp '%s' %[2]s/server", source, dir, server))
		images += "BUSYBOX=" + busybox(t, n) + "\n"
		up := func(version string) *netns.Process {
			if err := os.WriteFile(dir+"/.env", []byte(images+"PASSWORD=opensesame\nVERSION="+version+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			c.Logf("mezzo up, with the version %s", version)
			return c.SpawnMezzo("up", "--yes", "-f", dir+"/compose.yaml")
		}
		expect := func(p *netns.Process, success bool) {
			t.Helper()
			for deadline := time.Now().Add(10 * time.Minute); !p.Ended() && time.Now().Before(deadline); {
				<-time.After(100 * time.Millisecond) // unpacking all images can take longer than Process.Wait allows
			}
			if code := p.Wait(); (code == 0) != success {
				t.Fatalf("mezzo up: exit code %d\n%s", code, p.Output())
			}
		}
		app := api.Scope{Project: "shop", Service: "app"}

		expect(up("one"), true)
		buyers := startCustomers(t, c)
		buyers.await("one")

		expect(up("two"), true)
		buyers.await("two")

		expect(up("bad"), false)
		buyers.await("two")

		volumes, err := admin.Volumes(t.Context(), api.Scope{})
		if err != nil {
			t.Fatal(err)
		}
		stateless := c.Agents[slices.IndexFunc(c.Agents, func(h *netns.Host) bool {
			return !slices.ContainsFunc(volumes.Volumes, func(v api.Volume) bool { return v.Host == h.Name })
		})]
		if stateless.Processes("^/app") == "" {
			t.Fatalf("%s runs no replica of the app, so its drain proves nothing", stateless)
		}
		c.Logf("draining %s", stateless)
		c.Mezzo("drain", stateless.Name)
		c.Until("the drained agent is empty", func() bool { return stateless.Processes("^(/app|nginx)") == "" })
		admin.awaitHealthy(app)
		buyers.await("two")

		update := up("three")
		admin.await(app, "the update is under way", func(_ api.Project, s api.Service) bool { return s.State == api.Updating && s.UpToDate > 0 })
		c.Leader().PowerOff()
		expect(update, true)
		buyers.await("three")
		buyers.finish()
	})
}

// customers send orders to the published port of each agent in turn, each over a new connection.
type customers struct {
	t       *testing.T
	cluster *netns.Cluster
	stop    func() // returns when the last order is answered

	mu       sync.Mutex
	accepted []string // the numbers of the orders that succeeded
	versions []string // the version of the app that answered each
}

func startCustomers(t *testing.T, c *netns.Cluster) *customers {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	b := &customers{t: t, cluster: c, stop: func() { cancel(); running.Wait() }}
	t.Cleanup(b.stop)
	running.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			agent := c.Agents[n%len(c.Agents)]
			answer := get(fresh, fmt.Sprintf("http://%s:8080/order/%d", agent.IP, n), "")
			if version, ok := strings.CutPrefix(answer, "200 "); ok {
				b.mu.Lock()
				b.accepted, b.versions = append(b.accepted, fmt.Sprint(n)), append(b.versions, version)
				b.mu.Unlock()
			} else {
				t.Errorf("%s: order %d at %s failed: %s", time.Now().Format("15:04:05.000"), n, agent, answer)
			}
			<-time.After(50 * time.Millisecond)
		}
	})
	return b
}

// await waits until a version has answered 20 further orders in a row.
func (b *customers) await(version string) {
	const streak = 20
	begin := -1
	b.cluster.Until("only the version "+version+" answers", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		if begin < 0 {
			begin = len(b.versions)
		}
		n := len(b.versions)
		return n >= begin+streak && !slices.ContainsFunc(b.versions[n-streak:], func(v string) bool { return v != version })
	})
}

// finish stops the customers, and checks that the database has each accepted order once.
func (b *customers) finish() {
	b.stop()
	rows := strings.Fields(strings.TrimPrefix(get(fresh, "http://"+b.cluster.Agents[0].IP+":8080/orders", ""), "200 "))
	slices.Sort(rows)
	slices.Sort(b.accepted)
	if !slices.Equal(rows, b.accepted) {
		b.t.Errorf("the database has %d rows, but %d orders were accepted", len(rows), len(b.accepted))
	}
	b.cluster.Logf("%d orders", len(rows))
}
