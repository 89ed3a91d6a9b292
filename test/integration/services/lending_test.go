package services

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// lendingFile has a secret, because the master must keep that while the launch waits.
const lendingFile = `
services:
  app:
    image: ${IMAGE}
    entrypoint: [sh, -ec]
    command: ['echo "password $$PASSWORD"; touch /tmp/up; exec sleep 100000']
    environment: [PASSWORD]
    healthcheck: {test: test -e /tmp/up, start_period: 1m, start_interval: 200ms}
    deploy:
      resources: {reservations: {cpus: "2", memory: 64M}}
      update_config: {monitor: 200ms}
`

// TestLending lets the role batch borrow all of a closed cluster. The role web then gets its guarantee back, for
// a service and for a framework that is written with pymesos.
func TestLending(t *testing.T) {
	t.Parallel()
	packages := native.PythonPackages(t, "pymesos==0.3.15", "addict==2.4.0")
	netns.Run(t, func(n *netns.Network) {
		options := netns.Options{Masters: 1, Agents: 1, MasterFlags: []string{"--allow_plaintext=" + n.Client.IP + "/32"}}
		u := &terminal{Cluster: netns.StartCluster(n, options), t: t, dir: filepath.Join(n.Dir, "shop")}
		bin, _ := filepath.Abs(native.Binary(t))
		program, err := os.ReadFile("testdata/team.py")
		for _, err := range []error{
			err,
			os.Mkdir(u.dir, 0o755),
			os.Symlink(bin, filepath.Join(u.dir, "mezzo")),
			os.WriteFile(filepath.Join(u.dir, "team.py"), program, 0o644),
			os.WriteFile(filepath.Join(u.dir, "compose.yaml"), []byte(lendingFile), 0o644),
			os.WriteFile(filepath.Join(u.dir, ".env"), []byte("IMAGE="+busybox(t, n)+"\nPASSWORD=hunter2\n"), 0o644),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		team := func(role, kinds string) *netns.Process {
			return u.start(fmt.Sprintf("PYTHONPATH=%s exec %s -u %s/team.py %s %s %s %s %s",
				packages, native.Python, u.dir, u.MasterList, role, netns.Principal, u.Secret, kinds))
		}
		await := func(p *netns.Process, pattern string) {
			u.Until("the framework prints "+pattern, func() bool {
				if p.Ended() || strings.Contains(p.Output(), "TASK_ERROR") {
					t.Fatalf("the framework has failed:\n%s", p.Output())
				}
				return regexp.MustCompile(pattern).MatchString(p.Output())
			})
		}

		u.expect("mezzo roles quota set web --lend", 1, "has no guarantee to lend")
		u.expect("mezzo roles quota set web --guarantee='cpus:6;mem:4096' --lend", 0, `web +30s`)
		u.expect("mezzo roles quota set web --reclaim-after=2s", 0, `web +2s`)
		u.expect("mezzo roles quota set batch --guarantee='cpus:2;mem:1024'", 0, "!RECLAIMS")
		u.Masters[0].Kill()
		u.Masters[0].Start(u.MasterArgs...)
		u.Until("the agent is back", func() bool { return u.Active(u.Agents...) })
		u.expect("mezzo roles quota set web --limit=cpus:7", 0, `web +2s`)

		batch := team("batch", "command command command stubborn")
		await(batch, "t4 TASK_RUNNING")
		u.expect("mezzo roles", 0, `(?m)^web +2s +cpus:6\b`, `(?m)^batch .*cpus:6$`)

		u.expect("mezzo team add web && mezzo team use web && mezzo up", 0, `shop/app +healthy +1/1`)
		u.expect("mezzo logs app", 0, "password hunter2")
		await(batch, `t4 TASK_LOST REASON_CONTAINER_PREEMPTED .*"batch" uses more than its guarantee`)

		await(team("web", "command"), "t1 TASK_RUNNING")
		await(batch, `t3 TASK_KILLED REASON_CONTAINER_PREEMPTED .*"batch" uses more than its guarantee`)
		// web's framework still wants offers and web has 2 CPUs to spare, but it launches nothing.
		u.expect("mezzo roles", 0, `(?m)^batch .*cpus:2$`)
		if strings.Count(batch.Output(), "PREEMPTED") != 2 {
			t.Errorf("want only t3 and t4 preempted:\n%s", batch.Output())
		}
	})
}
