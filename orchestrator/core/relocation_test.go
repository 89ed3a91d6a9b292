package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/volume"
	"mezzo/orchestrator/core/volumemove"
)

// These verbs add to those of playTransfer:
//
//	transfer KIND [VOLUME] [agent=A] [id=ID] [snapshot=ID] [as=NAME] [confirmed=C] [replace] [alone] [empty] [dry]
//	transfers [PROJECT]              lists them
//	cancel_oldest [VOLUME]           cancels a transfer by its ID, as a user who must not use that volume
//	unlogged LINE…                   performs a line, and shows nothing of it
//	why_stays SERVICE                shows the last part of its message
//	old_copy NAME [AGENT] [forget]   looks for it, as the shell does before it deletes one
//	spoil_snapshot, delete_snapshot VOLUME ID
//	drain_progress HOST | held_back HOST | call_off_drain HOST
//	second_agent HOST                the machine gets another agent
//	outlast_leases                   the lost agents stay silent for two minutes
func init() {
	addVerbs(map[string]verb{
		"transfer": (*world).requestTransfer,
		"transfers": func(w *world, args []string) {
			all := w.core.Transfers(cmp.Or(args...))
			if len(all) == 0 {
				w.print("no transfers")
			}
			w.printTransfers(all)
		},
		"cancel_oldest": func(w *world, args []string) {
			t, err := w.core.CancelTransfer(w.now, w.core.Transfers("")[0].ID, "ann", allowAllBut(cmp.Or(args...)))
			w.print("cancel: %s", cmp.Or(t.Message, fmt.Sprint(err)))
			w.wake = w.now
		},
		"unlogged": func(w *world, args []string) {
			log := w.log
			w.play(args)
			w.pass(0)
			w.log = log
		},
		"why_stays": func(w *world, args []string) {
			message := w.core.Projects(w.now, "", args[0])[0].Services[0].Message
			w.print("%s: %q", args[0], message[max(strings.LastIndex(message, "not recovered yet"), 0):])
		},
		"old_copy": func(w *world, args []string) {
			old, agent, found := w.core.FindOldCopy(args[0], cmp.Or(args[1:]...))
			w.print("old copy %v: found %t, agent %q", args, found, agent)
			if slices.Contains(args, "forget") {
				w.core.ForgetOldCopy(w.now, old)
				w.wake = w.now
			}
		},
		"spoil_snapshot": func(w *world, args []string) {
			w.core.Snapshots(w.now).MarkDamaged(args[0], args[1], "a checksum is wrong")
			w.wake = w.now
		},
		"delete_snapshot": func(w *world, args []string) {
			must(w.core.Snapshots(w.now).Command(api.SnapshotCommand{Verb: api.RemoveSnapshots, Volumes: args[:1], Snapshots: args[1:]}))
			w.wake = w.now
		},
		"drain_progress": func(w *world, args []string) {
			ids := []string{"id-" + args[0]}
			all, leaving, moving := w.core.CountVolumesOn(ids)
			w.print("%s: used %t, %d volumes, %d leaving, %d moving", args[0], w.core.UsesAgents(ids), all, leaving, moving)
		},
		"held_back": (*world).showHeldBack,
		"drain_waits": func(w *world, args []string) {
			for _, one := range w.core.DrainWaits(w.now, w.idsOf(args)) {
				w.print("%s waits for %s since %.0fs", one.Name, one.Awaited, one.Seconds)
			}
		},
		// stops DURATION passes the time, and shows only when tasks stop and start.
		"stops": func(w *world, args []string) {
			before := len(w.log)
			w.pass(duration(args[0]))
			w.log = append(w.log[:before], slices.DeleteFunc(w.log[before:], func(line string) bool {
				return !strings.Contains(line, " kill") && !strings.Contains(line, " launch") || strings.Contains(line, "pull for")
			})...)
		},
		"call_off_drain": func(w *world, args []string) {
			w.machine(args[0]).draining = false
			w.listAgents()
		},
		"second_agent": func(w *world, args []string) {
			w.agents = append(w.agents, &machine{id: "second", host: args[0], total: w.machine(args[0]).total})
			w.listAgents()
		},
		"outlast_leases": func(w *world, _ []string) {
			for range 2 {
				list := w.agentList()
				for _, a := range list.GetUnreachableAgents() {
					a.SilentSince = &v1.TimeInfo{Nanoseconds: new(int64(1))}
				}
				for _, a := range list.GetSuspectAgents() {
					a.SilentSince = &v1.TimeInfo{Nanoseconds: new(int64(1))}
				}
				w.core.Handle(w.now, event.Agents{Agents: list})
				w.pass(time.Minute)
				w.core.Handle(w.now, event.StillSilent{Asked: w.now})
				w.wake = w.now
			}
		},
	})
}

func allowAllBut(forbidden string) func(string) error {
	return func(name string) error { return map[string]error{forbidden: errs.Forbidden}[name] }
}

func (w *world) requestTransfer(args []string) {
	words, options := split(args)
	has := func(word string) bool { return slices.Contains(words, word) }
	req := api.TransferRequest{
		Kind: api.TransferKind(words[0]), Volume: cmp.Or(words[1:]...), Agent: options["agent"], ID: options["id"],
		Snapshot: options["snapshot"], As: options["as"],
		Replace: has("replace"), Alone: has("alone"), Empty: has("empty"), DryRun: has("dry"), Off: !has("dry"),
	}
	if text, ok := options["confirmed"]; ok {
		req.Confirmed = []string{text}
	}
	w.disks.mayLose = w.disks.mayLose || req.Kind != api.Move
	out, err := w.core.StartTransfers(w.now, req, "ann", allowAllBut(""))
	if err != nil {
		w.print("refused: %v", err)
	} else if out.Idle && len(out.Transfers) == 0 && len(out.Notes) > 0 {
		w.print("nothing changes")
	} else if len(out.Transfers) == 0 {
		w.print("nothing to transfer")
	}
	w.printTransfers(out.Transfers)
	for _, note := range out.Notes {
		w.print("note: %s", note)
	}
	w.wake = w.now
}

func (w *world) printTransfers(all []api.Transfer) {
	for _, t := range all {
		var names []string
		for _, v := range t.Volumes {
			names = append(names, strings.TrimSuffix(v.Name+"="+strings.TrimPrefix(v.Source+"/"+v.Snapshot, "/"), "="))
		}
		line := fmt.Sprintf("%s %v to %s for %v, stops %v: %s", t.Kind, names, cmp.Or(t.To, "nowhere"), t.Services, t.Stops, t.Phase)
		w.print("%s", strings.Join(append([]string{strings.TrimSuffix(line+": "+t.Message, ": ")}, t.Warnings...), "; warning: "))
	}
}

// showHeldBack passes four updates of an agent: of a running task, of an end, its repetition, and one that needs no acknowledgement.
func (w *world) showHeldBack(args []string) {
	status := func(state v1.TaskState, uuid string) *v1.TaskStatus {
		s := statusOf("task", "id-"+args[0], state)
		s.Uuid = []byte(uuid)
		return s
	}
	const running, killed = v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_KILLED
	now, later := w.core.HoldBack([]*v1.TaskStatus{status(running, "1"), status(killed, "2"), status(killed, "2"), status(killed, "")})
	w.print("%s: %d updates pass, and %d wait", args[0], len(now), len(later))
}

// addUnusedVolumes puts the volumes v0, v1 and so on on the agent a.
func (w *world) addUnusedVolumes(count int) {
	for i := range count {
		volume.Bind(w.core.store, fmt.Sprint("v", i), w.core.store.Cluster.Nodes["id-a"].Place(), volumes.Identity{})
	}
}

func TestTransfersAreLimited(t *testing.T) {
	w, do := newScriptWorld(t)
	do("agents a b")
	w.addUnusedVolumes(101)
	do("drain a")
	if n := len(w.core.Transfers("")); n != volumemove.MaxAutomatic {
		t.Fatalf("the drain has started %d moves", n)
	}
	var err error
	for _, v := range w.core.Volumes("")[volumemove.MaxAutomatic:] {
		_, err = w.core.StartTransfers(w.now, api.TransferRequest{Kind: api.Move, Volume: v.Name}, "ann", allowAllBut(""))
	}
	if n := len(w.core.Transfers("")); n != 100 || !errors.Is(err, errs.Exhausted) {
		t.Errorf("there are %d moves, and the last request got %v", n, err)
	}
}

func TestRestoredCopyCountsAsVolume(t *testing.T) {
	w, do := newScriptWorld(t)
	do("agents a b; up db volume=x; pass 1m; snapshot x; pass 1m")
	for i := range state.MaxVolumes - 1 {
		w.core.store.Volumes[fmt.Sprint(i)] = w.core.store.Volumes["x"]
	}
	req := api.TransferRequest{Kind: api.Restore, Volume: "x", As: "y"}
	if _, err := w.core.StartTransfers(w.now, req, "ann", allowAllBut("")); err == nil {
		t.Error("the team gets a volume beyond its limit")
	}
}

// TestNewLeaderWaitsWithTransfers checks that a new leader neither starts nor continues a transfer until it knows the agents,
// and can hear of the tasks.
func TestNewLeaderWaitsWithTransfers(t *testing.T) {
	w, do := newScriptWorld(t)
	do("agents a b; up db volume=x; pass 1m; move x")
	agents := event.Agents{Agents: w.agentList()}
	for _, events := range [][]event.Event{{agents, event.Subscribed{}}, {event.Subscribed{}, agents}} {
		c := must(New(state.Config{}, w.records))
		_, err := c.StartTransfers(w.now, api.TransferRequest{Kind: api.Move, Volume: "x"}, "ann", allowAllBut(""))
		if !errors.Is(err, errs.Unavailable) {
			t.Errorf("a request gets %v", err)
		}
		for want, ev := range events {
			c.Handle(w.now, ev)
			if steps := c.Flush(w.now).Operations; len(steps) != want {
				t.Errorf("after %T, the steps are %v", ev, steps)
			}
		}
		must(c.CancelTransfer(w.now, "x", "ann", allowAllBut("")))
		if cancelled := c.Flush(w.now).Cancel; len(cancelled) != 1 {
			t.Errorf("a cancellation ends the steps %v", cancelled)
		}
	}
	if _, err := New(state.Config{}, map[string][]byte{"transfer/1": nil}); !errors.Is(err, errs.Corrupt) {
		t.Errorf("an empty record: got %v", err)
	}
}

// TestEachInverseOfferIsAnswered has a task that can't leave. That matters only for a maintenance of its agent.
func TestEachInverseOfferIsAnswered(t *testing.T) {
	w, do := newScriptWorld(t)
	do("agents a; up db volume=x; pass 1m")
	offer := func(id, agent string) *v1.InverseOffer {
		return &v1.InverseOffer{Id: &v1.OfferID{Value: &id}, AgentId: &v1.AgentID{Value: &agent}}
	}
	w.handle(event.InverseOffers{Offers: []*v1.InverseOffer{offer("used", "id-a"), offer("unknown", "id-z")}})
	if fx := w.core.Flush(w.now); fmt.Sprint(fx.AcceptInverse, fx.DeclineInverse) != "[unknown] [used]" {
		t.Errorf("%v are accepted, and %v declined", fx.AcceptInverse, fx.DeclineInverse)
	}
}
