package labels

import (
	"time"

	v1 "mezzo/api/mesos/v1"
)

// Gang is a label of a rank of a gang. The ranks that start together have the same value.
const Gang = "mezzo.gang"

// Endless is a label of a task that does not end by itself, such as that of a service. Its value is "true". No gang waits
// for the resources of such a task, and it may be launched on each gap offer.
const Endless = "mezzo.endless"

// RestartDelay is a label of an endless task: how long its framework will wait before it replaces the task, such as "30s". After the
// task's end, the master keeps its capacity for the framework for that time, up to 5 minutes, and 10 seconds more.
const RestartDelay = "mezzo.restart_delay"

// Urgent is a label of a task that may be launched on each gap offer, because a service or a task in the gang's way can't go on without
// it. Its value is "true".
const Urgent = "mezzo.urgent"

// Preemptible is a label of a task that is launched on a gap offer. Its value is "true". The task needs no time limit,
// because the master kills it when a gang needs its resources. A new leader recognizes such a task by this label alone.
const Preemptible = "mezzo.preemptible"

// GapGrace is the longest grace period that a task on a gap offer can count on.
const GapGrace = 10 * time.Second

// IsTrue reports whether the first label with a key has the value "true".
func IsTrue(l *v1.Labels, key string) bool { return Value(l, key) == "true" }
