package compose

import (
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"strings"

	"github.com/docker/go-units"

	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
	"mezzo/api/mezzo/services/cron"
	"mezzo/api/mezzo/services/spec"
)

// extensionKey holds the settings of a service for which Compose has no key.
const extensionKey = "x-mezzo"

// extension is the value of extensionKey. keys.go describes the fields, and reports unknown ones.
type extension struct {
	spec.Job
	Autoscale      *spec.Autoscale `json:"autoscale"`
	MaxUnavailable int             `json:"max_unavailable"`
	AtMostOnce     *bool           `json:"at_most_once"`
	UpdateDeadline spec.Duration   `json:"update_deadline"`
	ReadyPorts     []int           `json:"ready_ports"`
	Cores          uint16          `json:"cores"`
	Disk           string          `json:"disk"`
	PullSecret     string          `json:"pull_secret"`
	Disposable     bool            `json:"disposable_volumes"`
	Failover       bool            `json:"failover"`
	HTTPS          any             `json:"https"`         // a string, or a list of strings
	RedirectFrom   any             `json:"redirect_from"` // likewise
	Affinity       bool            `json:"affinity"`
	RequestLog     *bool           `json:"request_log"`
}

func (s *service) extension() {
	var x extension
	data, err := json.Marshal(s.in.Extensions[extensionKey])
	if err == nil {
		err = json.Unmarshal(data, &x)
	}
	if mismatch := (*json.UnmarshalTypeError)(nil); errors.As(err, &mismatch) {
		key := strings.TrimSuffix(extensionKey+"."+mismatch.Field, ".")
		s.refuse(key, "must be %s; see docs/reference/compose.md", wantedType(mismatch.Type))
	} else if err != nil {
		s.refuse(extensionKey, "%s", explainValue(errs.Text(err)))
	}
	s.out.Autoscale = x.Autoscale
	s.out.MaxUnavailable = x.MaxUnavailable
	s.out.AtMostOnce = x.AtMostOnce
	s.out.Update.Deadline = x.UpdateDeadline
	s.out.Rollback.Deadline = x.UpdateDeadline
	s.task.Image.PullSecret = x.PullSecret
	s.task.DisposableVolumes = x.Disposable
	s.task.Size.Revocable = *cmp.Or(x.Preemptible, new(false))
	x.Preemptible = nil // The key does not make a service a job.
	s.task.Failover = x.Failover
	s.sites(x.HTTPS)
	s.redirects(x.RedirectFrom)
	s.out.Site.Affinity = x.Affinity
	s.out.Site.NoRequestLog = x.RequestLog != nil && !*x.RequestLog
	s.task.ReadyPorts = x.ReadyPorts
	if x.Cores > 0 {
		s.addScalar(resources.ExclusiveCores, int64(x.Cores))
	}
	if x.Disk != "" {
		n, err := units.RAMInBytes(x.Disk)
		if err != nil {
			s.refuse(extensionKey+".disk", "%.30q is not a size such as 10g", x.Disk)
		}
		s.task.Size.DiskMB = max(n>>20, 1)
	}
	if x.Job != (spec.Job{}) {
		old := cmp.Or(s.out.Job, &spec.Job{})
		x.Schedule = cmp.Or(x.Schedule, old.Schedule)
		x.TimeZone = cmp.Or(x.TimeZone, old.TimeZone)
		x.Missed = cmp.Or(x.Missed, old.Missed)
		s.out.Job = &x.Job
	}
	if j := s.out.Job; j != nil && j.Schedule != "" {
		if _, err := cron.Parse(j.Schedule, cmp.Or(j.TimeZone, "UTC")); err != nil {
			s.refuse("schedule", "%s", errs.Text(err))
		}
	}
}

// projectExtension translates the top-level extensionKey.
func (t *translator) projectExtension() {
	const key = "rollback_after_migration"
	if _, isMapping := t.project.Extensions[extensionKey].(map[string]any); !isMapping && t.project.Extensions[extensionKey] != nil {
		t.refuse(extensionKey, "must be a mapping, such as {%s: true}", key)
	}
	switch extensionValue(t.project.Extensions, key) {
	case true, "true": // A variable gives a string.
		t.result.Project.AcceptsMigrations = true
	case nil, false, "false":
	default:
		t.refuse(extensionKey+"."+key, "must be %s", wantBoolean)
	}
}

// wantedType says what a value must be that is read into a variable of type t.
func wantedType(t reflect.Type) string {
	switch zero := reflect.Zero(t); {
	case t == reflect.TypeFor[spec.Duration]():
		return wantDuration
	case zero.CanInt(), zero.CanUint():
		return wantWhole
	case zero.CanFloat():
		return wantNumber
	case t.Kind() == reflect.Bool:
		return wantBoolean
	case t.Kind() == reflect.String:
		return "a string"
	case t == reflect.TypeFor[[]int]():
		return "a list of numbers"
	}
	return "a mapping"
}

// schedule translates the triggers of an entry under jobs.
func (s *service) schedule() {
	if s.triggers == nil {
		return
	}
	s.out.Job = &spec.Job{}
	if manual := s.triggers.Manual; manual != nil && !*manual {
		s.adapt("triggers.manual", "the project's owner can still start the job, with `mezzo queue run`")
	}
	if len(s.triggers.Schedule) != 1 {
		s.refuse("triggers", "a job needs exactly one schedule. To run once for each version, make it a service with `mode: replicated-job`")
		return
	}
	in := s.triggers.Schedule[0]
	s.out.Job = &spec.Job{Schedule: in.Cron, TimeZone: in.Timezone}
	if in.MissedFires == "skip" {
		s.out.Job.Missed = spec.SkipMissed
	}
	if in.Concurrency == "queue" {
		s.refuse("triggers.schedule.concurrency", "runs don't queue; use forbid, or x-mezzo.overlap")
	}
}
