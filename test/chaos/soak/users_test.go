package soak

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/internal/pause"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

const (
	// requestPatience is how long a user waits for an answer. It is so long that only a lost request fails, and no slow one.
	requestPatience = time.Minute
	// maxOpen limits the requests of a user that wait at one machine. PostgreSQL takes 100 connections.
	maxOpen  = 8
	password = "opensesame" // of PostgreSQL
)

// users send requests to the published ports of all machines, look at the status, and remember what they see. Their methods are safe for
// concurrent use.
type users struct {
	running  sync.WaitGroup
	stop     context.CancelFunc
	internet atomic.Pointer[internet] // nil until the shop is a public site

	mu       sync.Mutex
	machines []*netns.Host
	requests []request                   // in the order of their beginnings
	begun    map[string]int              // counts all requests, by user and machine
	open     map[string]int              // counts the requests without an answer, by user and machine
	glances  map[string][]glance         // by "PROJECT/SERVICE"
	statuses map[string]services.Project // the latest of each project
}

// startUsers starts the users. logins has the client of a member for each project.
func startUsers(ctx context.Context, machines []*netns.Host, logins ...*http.Client) *users {
	u := &users{begun: map[string]int{}, open: map[string]int{}, glances: map[string][]glance{}, statuses: map[string]services.Project{}}
	u.use(machines)
	ctx, u.stop = context.WithCancel(ctx)
	u.running.Go(func() {
		// Each machine is asked for three pages a second, and by each other user every 1.5 s.
		for tick := 0; pause.For(ctx, 100*time.Millisecond) == nil; tick++ {
			u.begin(ctx, pages, u.machine(tick))
			if tick%5 < 3 {
				u.begin(ctx, allUsers[1+tick%5], u.machine(tick/5))
			}
		}
	})
	for _, login := range logins {
		u.running.Go(func() {
			for turn := 0; pause.For(ctx, time.Second) == nil; {
				if u.look(ctx, login, u.machine(turn)) != nil {
					turn++
				}
			}
		})
	}
	return u
}

// leave ends all requests, and waits for that. They don't count.
func (u *users) leave() {
	u.stop()
	u.running.Wait()
}

// use tells the users which machines the cluster has.
func (u *users) use(machines []*netns.Host) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.machines = slices.Clone(machines)
}

func (u *users) machine(turn int) *netns.Host {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.machines[turn%len(u.machines)]
}

// begin starts a request.
func (u *users) begin(ctx context.Context, who user, via *netns.Host) {
	u.mu.Lock()
	defer u.mu.Unlock()
	n, queue := len(u.requests), string(who)+via.Name
	if u.open[queue] == maxOpen {
		return
	}
	u.open[queue]++
	r := request{span: span{began: time.Now()}, user: who, via: via.Name, id: fmt.Sprint(n)}
	u.begun[queue]++
	r.https = (who == pages || who == orders) && u.internet.Load() != nil && u.begun[queue]%2 == 0
	u.requests = append(u.requests, r)
	u.running.Go(func() {
		answer, err := u.send(ctx, r, via.IP)
		if ctx.Err() != nil {
			return
		}
		r.ended = time.Now()
		r.answer = string(answer)
		if err != nil {
			r.failure = err.Error()
		}
		u.mu.Lock()
		defer u.mu.Unlock()
		u.open[queue]--
		u.requests[n] = r
	})
}

func (u *users) send(ctx context.Context, r request, ip string) (answer []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestPatience)
	defer cancel()
	askWeb := func(method, path string) ([]byte, error) {
		if r.https {
			return u.internet.Load().ask(ctx, ip, method, "https://"+monthHost+path)
		}
		return workloads.Ask(ctx, method, "http://"+ip+":8080"+path, nil)
	}
	switch r.user {
	case pages:
		return askWeb(http.MethodGet, "/")
	case orders:
		return askWeb(http.MethodPost, "/orders/"+r.id)
	case queries:
		_, err = workloads.SQL(ctx, ip, password, "select 1")
		return nil, err
	}
	// etcd fails the requests that meet an election or a member's stop, and its clients repeat them.
	for range 3 {
		if err = workloads.PutKey(ctx, ip, r.id); err == nil {
			break
		}
	}
	return nil, err
}

// look asks a master for the status of a team's services.
func (u *users) look(ctx context.Context, login *http.Client, master *netns.Host) error {
	var status services.Status
	err := get(ctx, login, 5*time.Second, "https://"+master.IP+":5050"+services.Path, func(r io.Reader) error {
		return json.NewDecoder(r).Decode(&status)
	})
	if err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, p := range status.Projects {
		u.statuses[p.Name] = p
		for _, s := range p.Services {
			name := p.Name + "/" + s.Name
			u.glances[name] = append(u.glances[name], glance{time.Now(), string(s.State)})
		}
	}
	return nil
}

func (u *users) seen() []request {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.requests)
}

// glancesAt returns the glances at a service since a time.
func (u *users) glancesAt(service string, since time.Time) []glance {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(u.glances[service]), func(g glance) bool { return g.at.Before(since) })
}

// project returns the latest status of a project.
func (u *users) project(name string) services.Project {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.statuses[name]
}

// service returns the latest status of "PROJECT/SERVICE".
func (u *users) service(name string) services.Service {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, p := range u.statuses {
		for _, s := range p.Services {
			if p.Name+"/"+s.Name == name {
				return s
			}
		}
	}
	return services.Service{}
}

// served returns an error unless the latest requests of some users at some machines have begun since a time, and have succeeded. They are
// so many that a user who still reaches a dead replica does not pass by chance.
func (u *users) served(since time.Time, machines []*netns.Host, who ...user) error {
	all := u.seen()
	for _, h := range machines {
		for _, one := range who {
			missing := map[user]int{pages: 20, orders: 4, queries: 2, keys: 4}[one]
			counting := false // the very latest requests may still be open
			for _, r := range slices.Backward(all) {
				if r.user != one || r.via != h.Name || r.ended.IsZero() && !counting {
					continue
				}
				if missing == 0 || r.began.Before(since) {
					break
				}
				if !r.succeeded() {
					return fmt.Errorf("the %v", r)
				}
				counting = true
				missing--
			}
			if missing > 0 {
				return fmt.Errorf("%s has answered too few requests for a %s", h, one)
			}
		}
	}
	return nil
}
