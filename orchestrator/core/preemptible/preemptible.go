// Package preemptible decides which jobs are preemptible. The rule is the same for one-off jobs and for the jobs of projects, and it
// is applied once, when a job is submitted. So a job from before release 0.3.0 never becomes preemptible by itself.
//
//mezzo:pure package
package preemptible

import (
	"slices"
	"strings"

	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// Job describes a submitted job.
type Job struct {
	Spec   *spec.Service
	Stated *bool // what the user has said, or nil

	Watched bool // a client is attached to the job, or replaces it
	Gang    bool
	Awaited bool // another service depends on the job, so the release of its project can't go on without it
}

// Answer says whether a job is preemptible.
type Answer int

// The values of Answer.
const (
	No          Answer = iota
	Yes                // the user has said so
	WithRetries        // the job is preemptible if it has retries
)

// For returns the answer for a job with some retries.
func (a Answer) For(retries int) bool { return a == Yes || a == WithRetries && retries > 0 }

// Decide returns whether a job is preemptible. The user's word counts. Without it, retries show that the command may run twice.
// But they imply nothing if a preemption would cost more than the job's own work, or could leave its data half written.
func Decide(j Job) Answer {
	task := &j.Spec.Task
	switch {
	case j.Stated != nil && !*j.Stated:
		return No
	case j.Stated != nil, task.Size.Revocable:
		return Yes
	case j.Watched, j.Gang, j.Awaited, j.Spec.Job.Schedule != "", mayBeDriver(task):
		return No
	case task.HostFiles, slices.ContainsFunc(task.Mounts, writes):
		return No
	}
	return WithRetries
}

// The variables and the files through which clients of mezzo and of Kubernetes find a cluster and their credentials.
var (
	clientVariables = []string{"MEZZO_MASTER", "MEZZO_CONTEXT", "MEZZO_FRAMEWORK_PRINCIPAL", "KUBECONFIG"}
	clientFiles     = []string{"/mezzo/logins.json", "/.kube/config"}
)

// mayBeDriver reports whether a task is set up to call the cluster, and so may start workers. A task gets no credentials by
// default, so its user must have passed them, or at least the masters' address. A wrong yes only makes a job wait for a reservation.
// Package batch recognizes the remaining drivers by their first worker.
func mayBeDriver(task *spec.Task) bool {
	namesMaster := func(text string) bool { return strings.Contains(text, discovery.LeaderName) }
	isClientVariable := func(v spec.Variable) bool { return slices.Contains(clientVariables, v.Name) || namesMaster(v.Value) }
	isClientFile := func(f spec.SecretFile) bool {
		return slices.ContainsFunc(clientFiles, func(suffix string) bool { return strings.HasSuffix(f.Target, suffix) })
	}
	return slices.ContainsFunc(task.Env, isClientVariable) || slices.ContainsFunc(task.SecretFiles, isClientFile) ||
		slices.ContainsFunc(slices.Concat(task.Entrypoint, task.Command), namesMaster)
}

// writes reports whether a task can change storage that outlives it.
func writes(m spec.Mount) bool {
	return state.WritesToVolume(m) || state.WritesToPath(m) || state.WritesToShare(m)
}
