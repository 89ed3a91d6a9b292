package services

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/test/harness/netns"
)

// life is the state of TestLifeOfAService between its chapters.
type life struct {
	*netns.Cluster
	t          *testing.T
	ann, admin *owner
	image      string
	tasks      []string // of web
}

var (
	web   = api.Scope{Project: "shop", Service: "web"}
	store = api.Scope{Project: "shop", Service: "store"}
)

// project returns ann's project. web prints its password, and store counts its starts in a volume.
func (l *life) project(password string) spec.Project {
	front := script("web", l.image, `echo "password: $PASSWORD, key: $(cat /run/secrets/key)"; test "$PASSWORD" != wrong`)
	front.Replicas = 2
	front.Task.Health.Interval, front.Task.Health.Retries = spec.Duration(2*time.Second), 2
	front.Task.Health.StartPeriod = spec.Duration(time.Hour)
	front.Task.Env = []spec.Variable{{Name: "PASSWORD", Secret: &spec.Secret{Value: []byte(password)}}}
	front.Task.SecretFiles = []spec.SecretFile{{Target: "/run/secrets/key", Secret: spec.Secret{Value: []byte("opensesame")}}}
	back := script("store", l.image, `echo >>/data/starts; echo "start $(wc -l </data/starts)"`)
	back.Task.Mounts = []spec.Mount{{Kind: spec.VolumeMount, Source: "shop_data", Target: "/data"}}
	front.Task.NetworkMode, back.Task.NetworkMode = spec.NoNetwork, spec.NoNetwork
	return spec.Project{Name: "shop", Services: []spec.Service{front, back}, Volumes: []spec.Volume{{Name: "shop_data"}}}
}

// TestLifeOfAService follows one project of an ordinary user from its submission to its removal.
func TestLifeOfAService(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Agents: 2})
		l := &life{Cluster: c, t: t, ann: addOwner(t, c, "ann", "default"), admin: logIn(t, c, netns.Principal, c.Secret), image: busybox(t, n)}
		stop := l.watch()
		l.submitAndHeal()
		l.updateAndRollBack()
		l.mistypeImage()
		l.changeLeaders()
		stop()
		l.revoke()
		l.tearDown()
		l.remove()
	})
}

// watch follows ann's events until stop is called, which checks them.
func (l *life) watch() (stop func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var mu sync.Mutex
	kinds, ids := map[api.EventKind]int{}, map[string]int{}
	ended := make(chan error, 1)
	go func() {
		ended <- l.ann.Events(ctx, api.Scope{}, "", func(e api.Event) error {
			mu.Lock()
			defer mu.Unlock()
			kinds[e.Kind]++
			if e.Kind != api.Heartbeat && e.Kind != api.Gap {
				ids[e.ID]++
			}
			return nil
		})
	}()
	return func() {
		l.Until("the stream of events has resumed at another leader", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return kinds[api.Gap] > 0
		})
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			l.t.Errorf("the stream of events ended with %v", err)
		}
		if kinds[api.TaskEvent] == 0 || kinds[api.RolloutEvent] == 0 {
			l.t.Errorf("got these kinds of events: %v", kinds)
		}
		for id, count := range ids {
			if count > 1 {
				l.t.Errorf("event %s came %d times", id, count)
			}
		}
	}
}

// expectOutput checks what a task has printed.
func (l *life) expectOutput(task, want string) {
	l.t.Helper()
	l.Until(task+" has printed "+want, func() bool { return strings.Contains(l.Mezzo("logs", task), want) })
}

func (l *life) secrets() int { return len(l.Get(master.Call_GET_SECRETS).GetGetSecrets().GetSecrets()) }

func (l *life) frameworks() []*master.Response_GetFrameworks_Framework {
	return l.Get(master.Call_GET_FRAMEWORKS).GetGetFrameworks().GetFrameworks()
}

func (l *life) submitAndHeal() {
	plan, err := l.ann.Plan(l.t.Context(), &api.Submission{Project: l.project("first")})
	if err != nil || len(plan.Changes) != 2 || len(l.frameworks())+l.secrets() != 0 {
		l.t.Fatalf("got the plan %+v, %v and %d frameworks; want two changes, and no trace of them", plan, err, len(l.frameworks()))
	}
	l.ann.submit(l.project("first"))
	first := l.ann.awaitHealthy(web)
	l.expectOutput(first[0], "password: first, key: opensesame")
	l.ann.awaitHealthy(store)
	if f := l.frameworks(); len(f) != 1 || f[0].GetFrameworkInfo().GetPrincipal() != "team:default" {
		l.t.Fatalf("got the frameworks %v, want one of the team", f)
	}
	for _, task := range l.Get(master.Call_GET_TASKS).GetGetTasks().GetTasks() {
		if statuses := task.GetStatuses(); !statuses[len(statuses)-1].GetHealthy() {
			l.t.Errorf("task %s counts as ready before its image's HEALTHCHECK has passed", task.GetTaskId().GetValue())
		}
	}
	// A replica falls ill. Its agent must still know the image's check after a restart.
	for _, agent := range l.Agents {
		agent.Kill()
		agent.Start()
	}
	l.Until("a replica is made unhealthy", func() bool { return l.SpawnMezzo("exec", first[0], "rm", "-f", "/tmp/up").Wait() == 0 })
	l.tasks = l.ann.awaitHealthy(web, first[0])
	if !slices.Contains(l.tasks, first[1]) {
		l.t.Errorf("got the tasks %v after one of %v fell ill, want the other one among them", l.tasks, first)
	}
}

func (l *life) updateAndRollBack() {
	plan := l.ann.submit(l.project("second"))
	l.tasks = l.ann.awaitHealthy(web, l.tasks...)
	l.expectOutput(l.tasks[0], "password: second")
	versions, err := l.ann.Versions(l.t.Context(), web)
	text, _ := json.Marshal([]any{plan, versions})
	for _, value := range []string{"second", "opensesame", "c2Vjb25k", "b3BlbnNlc2FtZQ"} { // also in base64
		if err != nil || strings.Contains(string(text), value) {
			l.t.Errorf("the plan and the versions have the value of a secret, or can't be read: %v, %s", err, text)
		}
	}

	if got := versions.Versions[0].Differences; len(got) != 1 || got[0].Field != "env.PASSWORD" {
		l.t.Errorf("got the differences %+v for the new version, want that of env.PASSWORD", got)
	}

	// If the dry run changed the project, the revision would refuse the real command.
	dry, err := l.ann.Do(l.t.Context(), api.Command{Scope: web, Verb: api.Rollback, DryRun: true})
	if err != nil || dry.Revision != plan.Revision || len(dry.Changes) != 1 || dry.Changes[0].Version != 1 {
		l.t.Fatalf("got the plan %+v, %v from a dry run; want version 1 at revision %d", dry, err, plan.Revision)
	}
	stale := dry.Revision - 1
	if _, err := l.ann.Do(l.t.Context(), api.Command{Scope: web, Verb: api.Down, IfRevision: &stale}); err == nil {
		l.t.Fatal("a command for an earlier revision was accepted")
	}
	l.ann.do(api.Command{Scope: web, Verb: api.Rollback, IfRevision: &dry.Revision})
	l.tasks = l.ann.awaitHealthy(web, l.tasks...)
	l.expectOutput(l.tasks[0], "password: first")

	l.ann.submit(l.project("wrong"))
	l.ann.await(web, "the bad version is rolled back", func(_ api.Project, s api.Service) bool {
		return s.Rollout.Outcome == api.RolledBack
	})
	if got := l.ann.awaitHealthy(web); !slices.Equal(got, l.tasks) {
		l.t.Errorf("got the tasks %v after a bad version, want %v", got, l.tasks)
	}
}

// mistypeImage gives store, which must stop before its replacement starts, an image that does not exist.
func (l *life) mistypeImage() {
	before := l.ann.awaitHealthy(store)
	p := l.project("first")
	p.Services[1].Task.Image.Name += ".typo"
	l.ann.submit(p)
	s := l.ann.await(store, "the typo is rolled back", func(_ api.Project, s api.Service) bool { return s.Rollout.Outcome == api.RolledBack })
	if got := l.ann.awaitHealthy(store); !slices.Equal(got, before) || !strings.Contains(s.Rollout.Message, ".typo") {
		l.t.Errorf("got the tasks %v and the message %q after a typo, want %v and the image's name", got, s.Rollout.Message, before)
	}
	// Once the image exists, the pull passes. It runs nothing, so the count of starts rises by one.
	if err := os.Link(strings.TrimPrefix(l.image, "file://"), strings.TrimPrefix(p.Services[1].Task.Image.Name, "file://")); err != nil {
		l.t.Fatal(err)
	}
	l.ann.submit(p)
	l.expectOutput(l.ann.awaitHealthy(store, before...)[0], "start 2")
}

// changeLeaders moves the leadership away from a master and back to it. No task may notice.
func (l *life) changeLeaders() {
	first := l.Leader()
	for leader, changes := first, 0; changes == 0 || leader != first; changes++ {
		leader.Kill()
		next := l.Leader()
		leader.Start()
		leader = next
		l.Until("all masters vote", func() bool {
			status := l.SpawnMezzo("admin", "replog", "status")
			return status.Wait() == 0 && strings.Count(status.Output(), "follows") == 2
		})
		l.Until("the framework has subscribed", func() bool { return l.frameworks()[0].GetConnected() && l.Active(l.Agents...) })
	}
	three := 3
	l.ann.do(api.Command{Scope: web, Verb: api.Scale, Replicas: &three})
	before := l.tasks
	l.tasks = l.ann.awaitHealthy(web)
	if len(l.tasks) != 3 || !slices.Contains(l.tasks, before[0]) || !slices.Contains(l.tasks, before[1]) || len(l.frameworks()) != 1 {
		l.t.Errorf("got the tasks %v in %d frameworks, want %v and one more in one", l.tasks, len(l.frameworks()), before)
	}
	l.expectOutput(l.ann.awaitHealthy(store)[0], "start 2")
}

// revoke takes ann's permissions away in each way. She loses her access, and the team's services go on, with the grant
// that she had when she submitted them.
func (l *life) revoke() {
	for _, way := range []struct{ take, give string }{
		{"acl deny ann use_host archives", "acl allow ann use_host archives"},
		{"user set ann --access=viewer", "user set ann --access=member"},
		{"team leave default ann", "team join default ann"},
		{"user lock ann", "user unlock ann"},
	} {
		l.Mezzo(strings.Fields(way.take)...)
		if _, err := l.ann.Submit(l.t.Context(), &api.Submission{Project: l.project("third")}); !errors.Is(err, errs.Forbidden) {
			l.t.Errorf("after `%s`, her submission: got %v, want a refusal", way.take, err)
		}
		l.Mezzo("kill", l.tasks[0])
		l.tasks = l.admin.awaitHealthy(web, l.tasks[0])
		l.Mezzo(strings.Fields(way.give)...)
	}
	// The changes are still known after two failovers.
	changes, err := l.admin.Changes(l.t.Context(), web, 100)
	var got []string
	for i := 0; err == nil && i < len(changes.Events); i++ {
		got = append(got, changes.Events[i].Message+" by "+changes.Events[i].User)
	}
	for _, want := range []string{"created in release 1 by ann", "rolled back to release 1 by ann", "scaled from 2 to 3 by ann"} {
		if !slices.Contains(got, want) {
			l.t.Errorf("got the changes %q, %v; want %q among them", got, err, want)
		}
	}
}

// tearDown lets an operator remove ann's framework. Her services stay down until she submits them again.
func (l *life) tearDown() {
	l.Call(&master.Call{
		Type: master.Call_TEARDOWN.Enum(), Teardown: &master.Call_Teardown{FrameworkId: l.frameworks()[0].GetFrameworkInfo().GetId()},
	})
	for _, service := range []api.Scope{web, store} {
		l.ann.await(service, "it is down, and says why", func(p api.Project, s api.Service) bool {
			return s.Running == 0 && strings.Contains(p.Blocked, "an operator has stopped")
		})
	}
	l.ann.submit(l.project("first"))
	l.ann.awaitHealthy(web)
	l.expectOutput(l.ann.awaitHealthy(store)[0], "start 3")
}

// remove checks that an admin can stop the services of a locked user, and that only an explicit command deletes data.
func (l *life) remove() {
	shop := api.Scope{Project: "shop"}
	removal := api.Command{Scope: shop, Verb: api.RemoveVolume, Volume: "shop_data"}
	if _, err := l.ann.Do(l.t.Context(), removal); !errors.Is(err, errs.Conflict) {
		l.t.Errorf("removing a volume that is in use: got %v, want a conflict", err)
	}
	l.Mezzo("user", "lock", "ann")
	l.admin.do(api.Command{Scope: shop, Verb: api.Down})
	l.admin.await(shop, "the project is down", func(_ api.Project, s api.Service) bool { return s.Name == "" })
	l.Mezzo("user", "unlock", "ann")
	data := func() (found string) {
		for _, agent := range l.Agents {
			found += agent.Find(agent.WorkDir(), "-name starts -path '*/shop_data/*'")
		}
		return found
	}
	if data() == "" {
		l.t.Fatal("the volume's data is gone after down")
	}
	l.ann.do(removal)
	l.ann.do(api.Command{Scope: shop, Verb: api.PurgeVolume, Volume: "shop_data"})
	l.Until("the purged volume has no data", func() bool { return data() == "" })
	l.Until("no framework and no secret is left", func() bool { return len(l.frameworks())+l.secrets() == 0 })
}
