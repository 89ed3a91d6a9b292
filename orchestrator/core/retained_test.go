package core

import (
	"fmt"
	"slices"
	"testing"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/volume"
	"mezzo/orchestrator/core/volumemove"
)

// These verbs are about machines that don't return as they were.
//
//	remove_agent HOST       an operator marks the lost agent as gone
//	change_port HOST        the lost agent gets another address
//	remove_former_id HOST   an operator marks the ID from before "renew HOST unseen" as gone
func init() {
	addVerbs(map[string]verb{
		"remove_agent": func(w *world, args []string) {
			w.machine(args[0]).gone = true
			w.listAgents()
		},
		"change_port": func(w *world, args []string) { w.machine(args[0]).portsMoved++ },
		"remove_former_id": func(w *world, args []string) {
			m := w.machine(args[0])
			for t := range w.core.store.Cluster.Nodes[m.formerID].Tasks {
				w.updates = append(w.updates, update{nil, statusOf(t.ID, m.formerID, v1.TaskState_TASK_GONE_BY_OPERATOR)})
			}
			m.formerID = ""
			w.listAgents()
		},
	})
}

// TestRemovedMachineHadAnotherID checks that the copies of a removed machine are forgotten although its agent has changed its ID
// since it set them aside, and that they stay if only the former ID is marked as gone.
func TestRemovedMachineHadAnotherID(t *testing.T) {
	w, do := newScriptWorld(t)
	do("agents a; up db volume=x , kv volume=y; pass 1m; agents b; move x b; pass 1m; down; pass 1m; remove_volume y; pass 1m; renew a")
	listed := func() []api.OldCopy { return slices.Concat(w.core.Copies(""), w.core.Volumes("")[0].OldCopies) }
	var reported []volumes.Copy
	for _, old := range listed() {
		reported = append(reported, volumes.Copy{Name: old.Name})
	}
	w.handle(event.Inventory{Agent: w.machine("a").place(), Copies: reported})
	w.agents = append(w.agents, &machine{id: "id-a", host: "former", lost: true})
	do("remove_agent former; pass 1s; failover; pass 1m")
	if got := listed(); len(got) != 2 {
		t.Fatalf("while the machine runs, got the copies %+v, want the deleted y and the old x", got)
	}
	do("lose a; remove_agent a; pass 1m")
	if got := listed(); len(got) > 0 {
		t.Errorf("after the removal, got the copies %+v", got)
	}
}

// TestDrainMovesStoppedServicesFirst checks that a service that is down waits neither for the turns nor for the slots of the unused
// volumes, whose copies take an hour each.
func TestDrainMovesStoppedServicesFirst(t *testing.T) {
	w, do := newScriptWorld(t)
	do("agents a; up db volume=x; pass 1m; agents b; snapshot x; pass 1m")
	a := w.machine("a")
	for i := range volumemove.MaxAutomatic + 5 {
		name := fmt.Sprint("unused", i)
		a.volumes[name] = true
		volume.Bind(w.core.store, name, a.place(), volumes.Identity{})
	}
	do("restore_volume x replace; passes 1h 1h 1h 1h; drain a; pass 2m")
	if ready := w.ready("db"); len(ready) != 1 || ready[0].agent.host != "b" {
		w.fatalf("db does not run on b")
	}
	if host := w.core.store.Volumes["unused0"].Host; host != "a" {
		t.Errorf("the first unused volume is on %s already, so db had nothing to overtake", host)
	}
}

// TestDrainMovesUnusedVolumesLast checks that the volume of a running service gets the first turn.
func TestDrainMovesUnusedVolumesLast(t *testing.T) {
	w, do := newScriptWorld(t)
	do("agents a; up db volume=x , old volume=u1 , older volume=u2 , kv volume=u3 , cache volume=u4; pass 1m")
	do("down old; down older; down kv; down cache; pass 20m; agents b; passes 1h 1h 1h 1h; drain a; pass 1m")
	if phase := w.core.volumes.Transfers.Open("x").Phase; phase != api.Copying {
		t.Errorf("the move of the used volume is %s, want %s", phase, api.Copying)
	}
}
