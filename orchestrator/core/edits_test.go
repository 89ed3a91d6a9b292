package core

import (
	"slices"
	"strings"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/services/spec"
)

// The volume "conf" stands for a local directory:
//
//	conf=DIGIT[:ro]    a service mounts it, with that bundle
//	files              shows which bundle it has on agent a, and the stale mounts of all services
//	alter HOST         a task changes the file that the bundles edit
//	why_release_failed shows the causes that webhooks get
//	revert HOST        the user deletes that file from the volume
func init() {
	serviceKeys["conf"] = func(s *spec.Service, value string) {
		digit, mode, _ := strings.Cut(value, ":")
		s.Task.Mounts = append(s.Task.Mounts, spec.Mount{
			Kind: spec.VolumeMount, Source: "conf", Target: "/conf", Bundle: configMount(digit).Bundle, ReadOnly: mode == "ro",
		})
	}
	addVerbs(map[string]verb{
		"alter":  func(w *world, args []string) { w.machine(args[0]).conf.written = true },
		"revert": func(w *world, args []string) { w.machine(args[0]).conf.written = false },
		"why_release_failed": func(w *world, _ []string) {
			for _, r := range w.core.Releases(w.core.Projects(w.now, "", "")[0].Name) {
				if r.Failure != nil {
					w.print("release %d: %s", r.Number, r.Failure.Brief)
				}
			}
		},
		"files": func(w *world, _ []string) {
			w.print("conf has %.8s", w.machine("a").conf.bundle)
			for _, s := range w.core.Projects(w.now, "", "")[0].Services {
				for _, m := range s.StaleMounts {
					w.print("%s %s: %s: %s", s.Name, m.Target, m.Reason, m.Message)
				}
			}
		},
	})
}

// confVolume is what an agent knows about the volume "conf".
type confVolume struct {
	bundle  string
	written bool
}

func (p *process) conf() string {
	if i := slices.IndexFunc(p.Spec.Task.Mounts, func(m spec.Mount) bool { return m.Target == "/conf" }); i >= 0 {
		return p.Spec.Task.Mounts[i].Bundle
	}
	return ""
}

// refill does what the agent does with the volume "conf" before a task starts.
func (w *world) refill(p *process) {
	v := &p.agent.conf
	if v.bundle == "" {
		v.bundle = p.conf()
	}
	if p.Refill == nil {
		return
	}
	var stale []labels.StaleMount
	switch {
	case v.bundle == p.conf():
	case v.written:
		stale = append(stale, labels.StaleMount{Target: "/conf", Reason: reasons.VolumeWritten, Conflicts: 1, Files: []string{"my app.ini"}})
	case slices.ContainsFunc(w.tasks, func(other *process) bool { return other.conf() != "" && other.state == v1.TaskState_TASK_RUNNING }):
		stale = append(stale, labels.StaleMount{Target: "/conf", Reason: reasons.VolumeInUse})
	default:
		v.bundle = p.conf()
	}
	p.stale = labels.EncodeStale(stale)
}

func (p *process) describeFiles(s *v1.TaskStatus) {
	if p.stale != "" {
		s.Labels = &v1.Labels{Labels: append(s.GetLabels().GetLabels(), &v1.Label{Key: new(labels.Stale), Value: &p.stale})}
	}
}
