package core

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
)

// These verbs are for stories about the identity of data.
//
//	no_disk_id HOST              the agent can't create the ID of its disk, so it sends no inventory
//	forget_ids                   the volumes' records lose their data IDs
//	backup_without_ids           like backup, as if the masters had not learned the data IDs yet
//	records_of_0.2               the records lose the current names of removed volumes, and the migrations
//	clone HOST NEW               a new agent has a copy of that one's disk, with its ID
//	copies                       shows each copy that no service gets
//	mounts                       shows the volumes of each task, and how many writes each has had
//	undelete VOLUME [replace]
//
// `plan`, `submit`, `try`, `do` and `up` take data=keep+leave+share+rerun+skip, and `plan` and `submit` take dir=DIRECTORY[:instance].
func init() {
	addVerbs(map[string]verb{
		"no_disk_id": func(w *world, args []string) {
			w.machine(args[0]).noDiskID = true
			w.listAgents()
		},
		"forget_ids": func(w *world, _ []string) {
			for key, record := range w.records {
				if strings.HasPrefix(key, "volume/") {
					w.records[key] = withoutFields(record, "data", "disk")
				}
			}
			w.failover(0)
		},
		"backup_without_ids": func(w *world, _ []string) {
			w.backup = map[string][]byte{}
			for key, record := range w.records {
				w.backup[key] = record
				if strings.HasPrefix(key, "volume/") || strings.HasPrefix(key, "protect/snapshot/") {
					w.backup[key] = withoutFields(record, "data", "disk")
				}
			}
		},
		"clone": func(w *world, args []string) {
			w.addAgent(args[1], "", 4, 8192)
			from, to := w.machine(args[0]), w.machine(args[1])
			to.disk, to.volumes, to.labels = from.disk, maps.Clone(from.volumes), maps.Clone(from.labels)
			w.listAgents()
			w.wake = w.now
		},
		"copies": func(w *world, _ []string) {
			all := w.core.Copies("")
			for _, v := range w.core.Volumes("") {
				all = append(all, v.OldCopies...)
			}
			for _, c := range all {
				name, _, _ := strings.Cut(c.Name, "@")
				w.print("copy: %s %s on %s", c.Kind, name, c.Host)
			}
		},
		"mounts": func(w *world, _ []string) {
			var all []string
			for _, p := range w.tasks {
				all = append(all, fmt.Sprintf("%s has %s", p.name(), strings.Join(p.mounts(), " and ")))
			}
			slices.Sort(all)
			w.print("mounts: %s", strings.Join(all, ", "))
		},
		"records_of_0.2": func(w *world, _ []string) {
			for key, record := range w.records {
				switch kind, _, _ := strings.Cut(key, "/"); {
				case kind == "name", kind == "migration":
					delete(w.records, key)
				case kind == "deleted", strings.HasPrefix(key, "protect/snapshot/"):
					w.records[key] = withoutFields(record, "mark")
				}
			}
			w.failover(0)
		},
		"undelete": func(w *world, args []string) { w.playTransfer("undelete", args, nil) },
	})
}

func withoutFields(record []byte, names ...string) []byte {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(record, &fields); err != nil {
		panic(err)
	}
	for _, name := range names {
		delete(fields, name)
	}
	return must(json.Marshal(fields))
}

func parseChoice(text string) api.DataChoice {
	has := func(word string) bool { return strings.Contains(text, word) }
	return api.DataChoice{Keep: has("keep"), Leave: has("leave"), Share: has("share"), Rerun: has("rerun"), Skip: has("skip")}
}

func (m *machine) diskID() string {
	if m.noDiskID {
		return ""
	}
	return m.disk
}

func (m *machine) place() volumes.Place {
	return volumes.Place{Agent: m.id, Disk: m.diskID(), Host: m.host, Port: 5051 + m.portsMoved}
}

// identity returns that of a copy. As a real agent does, the machine gives an ID to one that lacks it.
func (w *world) identity(m *machine, name string) volumes.Identity {
	data := m.labels[name]
	if data.ID == "" {
		w.disks.minted++
		data.ID = fmt.Sprint("minted", w.disks.minted)
		m.labels[name] = data
	}
	return data
}

// reportInventories sends the inventory of each agent that has changed, and reports whether there was one.
func (w *world) reportInventories() (sent bool) {
	for _, m := range w.agents {
		silent := m.lost || m.noDiskID || m.late
		if silent || w.core == nil || len(m.volumes) == 0 && m.reported == "" {
			continue
		}
		var all []volumes.Copy
		for _, name := range sorted.Keys(m.volumes) {
			all = append(all, volumes.Copy{Name: name, Data: w.identity(m, name), Alias: m.aliases[name]})
		}
		if text := fmt.Sprint(w.terms, m.id, all); text != m.reported {
			m.reported, sent = text, true
			w.core.Handle(w.now, event.Inventory{Agent: m.place(), Copies: all})
		}
	}
	if w.core == nil {
		return sent
	}
	for _, wanted := range w.core.WantedListings() {
		if m := w.machine(wanted.Agent.Host); !m.lost && !m.noDiskID && !m.late {
			w.core.Handle(w.now, event.Listed{Agent: m.place(), Began: w.now.Add(time.Nanosecond)})
			sent = true
		}
	}
	return sent
}

// namedVolumes returns the volumes that the agent mounts by name.
func (p *process) namedVolumes() (names []string) {
	for _, v := range p.Volumes {
		if v.Source != "" || v.Target != "" {
			names = append(names, v.Name)
		}
	}
	return names
}

// admit checks a volume of a task as an agent does, and reports whether the task can start.
func (w *world) admit(p *process, name string) bool {
	m := p.agent
	i := slices.IndexFunc(p.Volumes, func(v effect.Volume) bool { return v.Name == name })
	if i < 0 {
		return true
	}
	why := ""
	switch claim := p.Volumes[i]; {
	case !m.volumes[name] && claim.Existing:
		why = "the volume is missing"
	case !m.volumes[name]:
		m.labels[name] = claim.Data
	case claim.Data.ID != "" && claim.Data != w.identity(m, name):
		why = "the volume has other data"
	}
	if why != "" {
		w.end(p, v1.TaskState_TASK_FAILED, v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED, why)
	} else {
		m.aliases[name] = cmp.Or(p.Volumes[i].Alias, m.aliases[name])
	}
	return why == ""
}

// label writes the identity of a copy that an Install has made.
func (m *machine) label(in *volumes.Install) {
	m.labels[in.Volume] = volumes.Identity{ID: cmp.Or(in.ID, m.labels[in.Aside].ID), Generation: in.Generation}
	m.aliases[in.Volume] = in.Alias
}
