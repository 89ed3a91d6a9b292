package services

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/client"
	"mezzo/test/harness/netns"
)

// TestSuspendedTeam follows docs/operation/suspend.md: it suspends a team, removes a project and an array, and resumes the team.
func TestSuspendedTeam(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Agents: 1})
		c.Mezzo("team", "add", "eng")
		l := &life{Cluster: c, t: t, ann: addOwner(t, c, "ann", "eng"), image: busybox(t, n)}
		bob := addOwner(t, c, "bob", "default")
		blog := spec.Project{Name: "blog", Services: l.project("first").Services[:1]}
		blogWeb := api.Scope{Project: "blog", Service: "web"}
		l.ann.submit(l.project("first"))
		l.ann.submit(blog)
		kept := l.ann.awaitHealthy(blogWeb)
		doomed := slices.Concat(l.ann.awaitHealthy(web), l.ann.awaitHealthy(store))
		array := &api.OneOffSubmission{ID: "render", Terms: api.Terms{Array: 3, Parallel: 1, Retries: 2}}
		array.Job = spec.OneOff{Name: "render", Task: script("render", l.image, "true").Task}
		array.Job.Task.Health, array.Job.Task.NetworkMode = nil, spec.NoNetwork
		if _, err := l.ann.SubmitOneOff(t.Context(), array); err != nil {
			t.Fatal(err)
		}
		element := []string{"render.0"}
		restart := func(flags ...string) {
			for _, m := range c.Masters {
				m.Kill()
			}
			for _, m := range c.Masters {
				m.StartWith(flags...)
			}
			c.Until("the agent is back", func() bool { return c.Active(c.Agents...) })
		}
		countRunning := func(ids []string) (count int) {
			for _, task := range c.Get(master.Call_GET_TASKS).GetGetTasks().GetTasks() {
				if slices.Contains(ids, task.GetTaskId().GetValue()) && task.GetState().String() == "TASK_RUNNING" {
					count++
				}
			}
			return count
		}
		c.Until("the array runs", func() bool { return countRunning(element) == 1 })

		restart("--suspend_teams=eng")
		bob.submit(blog)
		bob.awaitHealthy(blogWeb)
		if got := countRunning(slices.Concat(kept, doomed)); got != 5 {
			t.Fatalf("%d of the suspended team's 5 tasks run", got)
		}
		_, err := l.ann.Plan(t.Context(), &api.Submission{Project: blog})
		if client.StatusOf(err) != http.StatusConflict || !strings.Contains(err.Error(), "suspended the scheduler of team eng") {
			t.Errorf("a member's request ends with %v", err)
		}
		_, err = l.ann.Do(t.Context(), api.Command{Scope: api.Scope{Project: "shop"}, Verb: api.Down})
		if client.StatusOf(err) != http.StatusForbidden {
			t.Errorf("a member's removal ends with %v", err)
		}
		if _, err = l.ann.KillOneOff(t.Context(), api.OneOffKill{ID: "render"}); client.StatusOf(err) != http.StatusForbidden {
			t.Errorf("a member's kill ends with %v", err)
		}
		doctor := c.SpawnMezzo("doctor")
		if doctor.Wait(); !strings.Contains(doctor.Output(), "The scheduler of team eng is suspended") {
			t.Errorf("doctor says:\n%s", doctor.Output())
		}
		c.Mezzo("down", "shop", "--team=eng")
		c.Mezzo("queue", "kill", "render", "--team=eng")
		c.Until("the removed tasks have ended", func() bool { return countRunning(slices.Concat(doomed, element)) == 0 })

		restart()
		if now := l.ann.awaitHealthy(blogWeb); !slices.Equal(now, kept) {
			t.Errorf("the team's other project has the tasks %v, want %v", now, kept)
		}
		if status, err := l.ann.Status(t.Context(), api.Scope{}); err != nil || len(status.Projects) != 1 {
			t.Fatalf("got %+v and %v, want only blog", status, err)
		}
		if job, err := l.ann.OneOff(t.Context(), "", "render"); err != nil || job.State != "killed" {
			t.Errorf("got %+v and %v, want a killed array", job, err)
		}
		l.ann.submit(l.project("first"))
		l.expectOutput(l.ann.awaitHealthy(store)[0], "start 2") // The volume has kept its data.
	})
}

// TestSuspendedTeamKeepsPorts checks that no other team can take the published port or the host name of a suspended team's service
// whose task has died, under any leader, and that the service gets its clients back.
func TestSuspendedTeamKeepsPorts(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Agents: 1})
		c.Mezzo("team", "add", "eng")
		c.Mezzo("acl", "allow", "*", "publish_hosts", "*.internal")
		ann, bob, image := addOwner(t, c, "ann", "eng"), addOwner(t, c, "bob", "default"), busybox(t, n)
		site := func(name string, ports ...spec.Port) spec.Project {
			s := script("web", image, "mkdir -p /www; echo -n "+name+" >/www/index.html; httpd -p 8000 -h /www")
			s.Task.Ports = ports
			return spec.Project{Name: name, Services: []spec.Service{s}}
		}
		shopPort, blogPort := spec.Port{Published: 8080, Target: 8000}, spec.Port{Published: 8081, Target: 8000}
		hostName := spec.Port{Host: "shop.internal", Published: 443, Target: 8000}
		awaitAnswer := func(p spec.Port, want string) {
			url := fmt.Sprintf("http://%s:%d", c.Agents[0].IP, p.Published)
			c.Until(url+" answers "+want, func() bool { return get(fresh, url, "") == "200 "+want })
		}
		restart := func(flags ...string) {
			for _, m := range c.Masters {
				m.Kill()
			}
			for _, m := range c.Masters {
				m.StartWith(flags...)
			}
			c.Until("the agent is back", func() bool { return c.Active(c.Agents...) })
		}
		expectRefusal := func(p spec.Port, want string) {
			t.Helper()
			_, err := bob.Submit(t.Context(), &api.Submission{Project: site("thief", p)})
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("bob takes %+v: got %v, want %q", p, err, want)
			}
		}
		ann.submit(site("shop", shopPort, hostName))
		ann.submit(site("blog", blogPort))
		ann.awaitHealthy(web)
		ann.awaitHealthy(api.Scope{Project: "blog", Service: "web"})

		restart("--suspend_teams=eng")
		atOnce := &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: new(int64(0))}}
		for _, task := range c.Get(master.Call_GET_TASKS).GetGetTasks().GetTasks() {
			kill := &master.Call_KillTask{FrameworkId: task.GetFrameworkId(), TaskId: task.GetTaskId(), KillPolicy: atOnce}
			c.Call(&master.Call{Type: master.Call_KILL_TASK.Enum(), KillTask: kill})
		}
		c.Until("both tasks have ended", func() bool {
			isLive := func(task *v1.Task) bool { return task.GetState() != v1.TaskState_TASK_KILLED }
			return !slices.ContainsFunc(c.Get(master.Call_GET_TASKS).GetGetTasks().GetTasks(), isLive)
		})
		expectRefusal(shopPort, "published by another team")

		c.Leader().Kill()
		c.Until("the agent has found the next leader", func() bool { return c.Active(c.Agents...) })
		expectRefusal(shopPort, "published by another team")
		expectRefusal(blogPort, "published by another team")
		expectRefusal(hostName, "belongs to another team")

		c.Mezzo("down", "blog", "--team=eng")
		expectRefusal(shopPort, "published by another team")
		bob.submit(site("heir", blogPort))
		awaitAnswer(blogPort, "heir")

		restart()
		awaitAnswer(shopPort, "shop")
	})
}
