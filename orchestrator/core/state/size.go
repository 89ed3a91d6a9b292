package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"mezzo/api/mesos/resources"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/sizing"
)

// Size returns the size for the service's next task of version v. The amounts that the spec leaves open are chosen
// from the measured usage.
func (s *Service) Size(v *Version) sizing.Size {
	if s.LearnsSize(v) {
		return s.Store.JobSizes.Size(s, v)
	}
	size := s.Profile.Choose(v.Spec, s.SizeBounds())
	size.Lent = v.Lent()
	return size
}

// SizeBounds returns the bounds of automatic sizes: the largest agent, and one replica's share of the team's quota.
func (s *Service) SizeBounds() sizing.Bounds {
	k := &s.Store.Cluster
	most := func(name string) int64 {
		amount := k.Largest.Get(name)
		if limit, ok := k.Quota.Limit[name]; ok {
			share := limit / resources.Scalar(max(s.Replicas, 1))
			amount = min(share, cmp.Or(amount, share))
		}
		return int64(amount)
	}
	return sizing.Bounds{CeilingMB: s.Store.Config.CeilingMB, CPUMilli: most("cpus"), MemMB: most("mem") / 1000}
}

// LeastSize returns the size to fall back on if size does not fit anywhere. It lowers each automatically chosen
// reservation to that of the slot's last task, or to the default if there was no task. Amounts that the spec of v
// sets stay as they are.
func (sl *Slot) LeastSize(v *Version, size sizing.Size) sizing.Size {
	asked := &v.Spec.Task.Size
	if asked.CPUMilli+asked.Cores() == 0 {
		size.CPUMilli = min(size.CPUMilli, cmp.Or(sl.Reserved.CPUMilli, sizing.DefaultCPUMilli))
	}
	if asked.MemMB == 0 {
		size.MemMB = min(size.MemMB, cmp.Or(sl.Reserved.MemMB, sizing.DefaultMemMB))
	}
	return size
}

// Needs returns the resources that a task of this version and the given size takes from an offer, sorted by name.
func (v *Version) Needs(size sizing.Size) resources.Quantities {
	q := resources.Quantities{{Name: "cpus", Amount: resources.Scalar(size.CPUMilli)}}
	if size.Lent == sizing.Borrowed || size.Lent == sizing.BorrowedCPUs {
		q[0].Name = RevocableCPUs
	}
	if disk := v.Spec.Task.Size.DiskMB; disk > 0 {
		q = append(q, resources.Quantity{Name: "disk", Amount: resources.Scalar(1000 * disk)})
	}
	q = append(q, resources.Quantity{Name: "mem", Amount: resources.Scalar(1000 * size.MemMB)})
	if size.Lent == sizing.Borrowed || size.Lent == sizing.BorrowedMem {
		q[len(q)-1].Name = RevocableMem
	}
	for name, n := range v.Spec.Task.Size.Scalars {
		q = append(q, resources.Quantity{Name: name, Amount: resources.Scalar(1000 * n)})
	}
	slices.SortFunc(q, func(a, b resources.Quantity) int { return cmp.Compare(a.Name, b.Name) })
	return q
}

// AmountsFor returns how many CPUs and how much memory a task can take from some resources. Only size.Lent matters.
func AmountsFor(size sizing.Size, free resources.Quantities) (cpuMilli, memMB int64) {
	cpus, mem := "cpus", "mem"
	if size.Borrows() {
		cpus, mem = RevocableCPUs, RevocableMem
	}
	return int64(free.Get(cpus)), int64(free.Get(mem)) / 1000
}

// ShowSize converts a size to the form that the API shows. asked is the size in the spec, which tells whether the
// amounts were chosen automatically.
func ShowSize(size sizing.Size, asked *spec.Size) api.Size {
	return api.Size{
		CPUs: float64(size.CPUMilli) / 1000, MemMB: float64(size.MemMB),
		CPULimit: float64(size.CPULimitMilli) / 1000, MemLimitMB: float64(size.MemLimitMB),
		Automatic: asked.CPUMilli+asked.Cores() == 0 || asked.MemMB == 0, Cores: int(asked.Cores()),
		Borrowed: size.Borrows(),
	}
}

// AmountText returns a text such as "2 cpus" or "64GiB mem".
func AmountText(name string, amount resources.Scalar) string {
	if name == "mem" || name == "disk" {
		return readable.MiB(float64(amount)/1000) + " " + name
	}
	return fmt.Sprintf("%v %s", amount, name)
}

// ObserveUsage adds a measurement of a task's CPU usage (in thousandths of a CPU) and memory usage (in MiB) to the
// service's Profile. To keep measurements cheap, it saves the record only when Profile.Observe asks for that, and
// does not mark the service dirty.
func (s *Service) ObserveUsage(cpuMilli, memMB float64) {
	if s.Profile.Observe(s.Store.Now, cpuMilli, memMB) {
		s.Store.Journal.Put(s.recordKey, &s.ServiceRecord)
	}
}

// HasSizeOf reports whether the task's size matches the CPU and memory amounts in the spec of v. An amount that the
// spec leaves to automatic sizing always matches.
func (t *Task) HasSizeOf(v *Version) bool {
	asked, wanted := &v.Spec.Task.Size, t.Size
	wanted.CPUMilli, wanted.CPULimitMilli = cmp.Or(asked.CPUMilli, t.Size.CPUMilli), asked.CPULimitMilli
	wanted.MemMB, wanted.MemLimitMB = cmp.Or(asked.MemMB, t.Size.MemMB), cmp.Or(asked.MemLimitMB, t.Size.MemLimitMB)
	return wanted == t.Size
}

// SetSize records the task's new size after a resize, and updates Task.Needs and the agent's Used to match.
func (t *Task) SetSize(size sizing.Size) {
	needs := t.Version.Needs(size)
	t.Node.Used = t.Node.Used.Minus(t.Needs).Add(needs)
	t.countShare(t.Store().Shares.Remove)
	t.Needs = needs
	t.Edit().Size = size
	t.countShare(t.Store().Shares.Add)
	t.Slot.Reserved = size
}

// SetVersion reassigns a ready task to the version v, which must differ from the task's version only in its size and
// its host names. The task must then stay ready for Update.Monitor again before it counts as proven.
func (t *Task) SetVersion(v *Version) {
	if t.Version.Inspected && !v.Inspected { // Both have the same image.
		own := v.Edit()
		own.Inspected, own.ImageVolumes = true, t.Version.ImageVolumes
	}
	t.Version.Tasks--
	v.Tasks++
	r, routes := t.Edit(), t.Routes()
	t.Version, r.VersionNumber = v, v.Number
	t.followRoutes(routes)
	r.Readiness, r.Ready = min(r.Readiness, OnceReady), t.Store().Now
	t.Service().MarkDirty()
}

// Resize tracks an attempt to change the size of a running task. Package resize maintains it, and it is not stored.
type Resize struct {
	To       sizing.Size
	Since    time.Time // when the attempt began, or when it continues after a refusal
	Sent     time.Time // when the unanswered request was sent; zero if there is none
	Refusals int
	Failure  string // why the scheduler gave up; empty if it has not
	// TooLarge is set if the resize is complete except for a lower memory limit, which the task's usage exceeds.
	// The agent applies that limit once the task uses less.
	TooLarge bool
}

// DropResize forgets the task's resize, if it has one.
func (t *Task) DropResize() {
	t.Resize = nil
	delete(t.Store().Cluster.Growing, t)
}

// IsTooLarge reports whether the task keeps its old memory limit because it uses more memory than the new limit
// allows.
func (t *Task) IsTooLarge() bool { return t.Resize != nil && t.Resize.TooLarge }

// WhyTooLarge explains to users why the task keeps its old memory limit, and what they can do. Call it only if
// IsTooLarge is true.
func (t *Task) WhyTooLarge() string {
	return fmt.Sprintf("uses more than %s, and keeps its old memory limit until it uses less; `mezzo restart %s` applies the new one now",
		readable.MiB(float64(t.Resize.To.MemLimitMB)), t.Service().Title())
}
