package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/webhooks"
	"mezzo/doctor"
	"mezzo/doctor/clockwatch"
	"mezzo/internal/clock"
	"mezzo/internal/clock/system"
	"mezzo/internal/supervise"
	"mezzo/master"
	"mezzo/master/core"
	"mezzo/master/ensemble"
)

// clockVariable stores the leader's latest clock.Note, by which the next leader notices that it has another clock.
const clockVariable = ensemble.ComponentPrefix + "clock/note"

// addClock makes each leader take over the note of the one before it, and keep its own.
func addClock(ens *ensemble.Ensemble, d *master.Deps) {
	// A master that keeps running while nobody leads knows how old the last note is, and need not take its age for a step.
	type arrival struct {
		version uint64
		at      time.Time
	}
	var latest atomic.Pointer[arrival]
	latest.Store(&arrival{at: time.Now()})
	supervise.Go(context.Background(), func() {
		for {
			note, err := ens.State().Next(context.Background(), clockVariable, latest.Load().version)
			if err != nil { // the log is closed
				return
			}
			latest.Store(&arrival{note.Version(), time.Now()})
		}
	})
	d.Clock = func() clock.Watch {
		note, held := ens.State().Get(clockVariable), time.Duration(0)
		if a := latest.Load(); a.version == note.Version() {
			held = time.Since(a.at)
		}
		system.Continue(note.Value(), held)
		_, w := system.Now()
		return *w
	}
	d.Components = append(d.Components, master.Component{Name: "clock", Run: func(ctx context.Context, _ *v1.MasterInfo) error {
		system.Keep(ctx, d.Log, func(note []byte) error {
			term := ens.Term()
			if term == nil {
				return errs.Unavailable
			}
			_, _, err := term.Store(ctx, ens.State().Get(clockVariable).Mutate(note))
			return err
		})
		return nil
	}})
}

// addClockWatch adds the component that compares the machines' clocks, and returns the source of its alerts.
func (f *servicesFeature) addClockWatch(ens *ensemble.Ensemble, secured bool, d *master.Deps) func() []webhooks.Alert {
	w := &clockwatch.Watcher{
		Read: func(ctx context.Context, addr string) *doctor.Offset { return clockwatch.Read(ctx, addr, secured) },
		Machines: func() (all []doctor.Daemon, err error) {
			s, err := f.master.Snapshot()
			if err != nil {
				return nil, err
			}
			at := map[string]int{} // the index of each master's machine
			for _, addr := range ens.Masters() {
				host, _, _ := net.SplitHostPort(addr) // the log has checked it
				at[host] = len(all)
				all = append(all, doctor.Daemon{Role: doctor.Master, Name: host, Addr: addr})
			}
			for _, a := range s.Agents {
				name := a.Info.GetHostname()
				i, isMaster := at[a.IP]
				if !isMaster {
					i, isMaster = at[name]
				}
				if isMaster {
					all[i].Name = name
				} else if a.Address != "" {
					all = append(all, doctor.Daemon{Role: doctor.Agent, Name: name, Addr: a.Address})
				}
			}
			return withAbsent(all, s), nil
		},
	}
	d.Components = append(d.Components, master.Component{Name: "clockwatch", Run: func(ctx context.Context, _ *v1.MasterInfo) error {
		w.Run(ctx)
		return nil
	}})
	return w.Alerts
}

// withAbsent adds some of the agents that are not registered. One that boots with a clock that is far ahead refuses the masters'
// certificates, and can't register.
func withAbsent(all []doctor.Daemon, s *core.Snapshot) []doctor.Daemon {
	const most = 32 // most of them are off, and take seconds
	var absent []*v1.AgentInfo
	for _, a := range s.Unreachable {
		absent = append(absent, a.Info)
	}
	absent = append(absent, s.Recovered...)
	for _, info := range absent[max(0, len(absent)-most):] {
		name := info.GetHostname()
		if name != "" && !slices.ContainsFunc(all, func(d doctor.Daemon) bool { return d.Name == name }) {
			all = append(all, doctor.Daemon{Role: doctor.Agent, Name: name, Addr: net.JoinHostPort(name, fmt.Sprint(info.GetPort()))})
		}
	}
	return all
}
