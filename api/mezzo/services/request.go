package services

import (
	"strings"

	"mezzo/api/mezzo/refusal"
	"mezzo/api/mezzo/services/spec"
)

// Scope selects what a request is about. In a GET, the fields are query parameters with the same names.
type Scope struct {
	// Team is the owner. The default is the team in the header teams.Header, or else the caller's default team.
	Team    string `json:"team,omitempty"`
	Project string `json:"project,omitempty"` // in a GET, the default is all projects
	Service string `json:"service,omitempty"` // the default is all services and jobs of the project
}

// AllTeams is the Scope.Team of a GET that selects all teams that the caller may see.
const AllTeams = "*"

// Submission is the desired state of one project.
type Submission struct {
	Team    string       `json:"team,omitempty"` // as in Scope
	Project spec.Project `json:"project"`        // may carry values of secrets, which no answer contains
	// ID makes the submission safe to repeat: without it, a repetition runs a job or an update again that has failed
	// meanwhile. The client chooses it at random, as for a OneOffSubmission.
	ID string `json:"id,omitempty"`
	// Origin is added to Volumes.Origins of the project, unless it is nil.
	Origin *Origin `json:"origin,omitempty"`
	// Source is stored with the release, if the submission makes one.
	Source Source `json:"source,omitzero"`
	// Prune removes the project's services that Project lacks. Otherwise they stay as they are.
	Prune bool `json:"prune,omitempty"`
	// Keep names services that stay as they are although Project lacks them, such as those in inactive profiles.
	Keep []string `json:"keep,omitempty"`
	// Only, unless it is empty, names the services of Project to apply. They don't wait for their dependencies, and the
	// other services of Project stay as they are.
	Only []string `json:"only,omitempty"`
	// ExternalNetworks names the networks that the project expects to share. The plan warns of one that no other project joins.
	ExternalNetworks []string `json:"external_networks,omitempty"`
	// Data answers Plan.Questions.
	Data DataChoice `json:"data,omitzero"`
	// StopFirst names the services whose old tasks stop first in this update, whatever their order is. It answers Plan.StopFirst.
	StopFirst []string `json:"stop_first,omitempty"`
	// IfRevision, unless nil, refuses the submission with status 409 if the project's revision is another one.
	// Set it to Plan.Revision of an earlier plan to get exactly that plan.
	IfRevision *uint64 `json:"if_revision,omitempty"`
}

// Verb is what a Command does.
type Verb string

// The verbs of commands.
const (
	Scale        Verb = "scale"         // sets the number of replicas
	Restart      Verb = "restart"       // replaces the tasks in turns, as an update does
	Retry        Verb = "retry"         // ends the back-off of failed tasks
	Rebalance    Verb = "rebalance"     // moves replicas until they are spread evenly
	Rollback     Verb = "rollback"      // returns a project, or one service, to an earlier release
	Stop         Verb = "stop"          // stops the tasks, and keeps all else
	Start        Verb = "start"         // starts stopped services, and those that they depend on
	Down         Verb = "down"          // stops and removes services; their volumes stay
	RunNow       Verb = "run"           // starts a run of a job
	RemoveVolume Verb = "remove_volume" // removes a volume that no service uses; its data stays as a Deleted copy
	PurgeVolume  Verb = "purge_volume"  // frees the disk space of the Deleted copy with a name, or of all that a volume's name has
	UseVolume    Verb = "use_volume"    // ties a volume that no task uses to an agent that has its data, as after an import
	PinVolume    Verb = "pin_volume"    // keeps a volume on its agent when that is drained
	UnpinVolume  Verb = "unpin_volume"  // undoes PinVolume
)

// Command changes a project that exists. Scope.Project is required; Scope.Service too for Scale and RunNow.
type Command struct {
	Scope
	Verb     Verb   `json:"verb"`
	Replicas *int   `json:"replicas,omitempty"` // for Scale
	Version  uint64 `json:"version,omitempty"`  // for Rollback of one service, in place of Release
	Release  uint64 `json:"release,omitempty"`  // for Rollback of a project or a service; 0: the last earlier one that has worked
	Volume   string `json:"volume,omitempty"`   // for the verbs of volumes: Volume.Name; for RemoveVolume also OldCopy.Name
	Agent    string `json:"agent,omitempty"`    // for UseVolume: the ID of a registered agent; for an old copy: optionally that of its agent
	// Force lets RemoveVolume and UseVolume give up a volume although its agent can't be reached. The data stays on that agent.
	Force bool `json:"force,omitempty"`
	// Data answers Plan.Questions.
	Data DataChoice `json:"data,omitzero"`
	// StopFirst is as in a Submission, for Restart.
	StopFirst []string `json:"stop_first,omitempty"`
	// SameImage lets a Restart keep the running image of a service whose pull_policy is always. An operator from another team always
	// gets that.
	SameImage bool `json:"same_image,omitempty"`
	// DryRun returns the plan, or the refusal, that the command would get, and changes nothing.
	DryRun bool `json:"dry_run,omitempty"`
	// IfRevision is as in a Submission. Set it to Plan.Revision of a dry run.
	IfRevision *uint64 `json:"if_revision,omitempty"`
}

// ProjectOfVolume guesses the project of a volume from its name. Compose files name them PROJECT_VOLUME by default.
func ProjectOfVolume(name string) string {
	project, _, _ := strings.Cut(name, "_")
	return project
}

// Plan lists what a request would change, or has changed.
type Plan struct {
	Team    string `json:"team"`
	Project string `json:"project"`
	// Revision counts the requests that have changed the project; 0 if it does not exist. A plan has the revision
	// that it is based on, and the answer to a change has the new one.
	Revision uint64   `json:"revision"`
	Changes  []Change `json:"changes"`            // sorted by service
	Warnings []string `json:"warnings,omitempty"` // about things that will not work as the user may expect
	Notes    []string `json:"notes,omitempty"`    // what else the user should know about the changes
	// Risks repeats those of Warnings that predict a loss of data. Get the user's consent to them after a plan or a dry run.
	Risks []string `json:"risks,omitempty"`
	// Release is the number of the release that the request makes, or to which it returns; 0 if it does neither.
	// Replaces is then the release that the project had before, if it had one.
	Release  uint64   `json:"release,omitempty"`
	Replaces *Release `json:"replaces,omitempty"`
	// StopFirst names the services whose only replica must stop first, because its successor has no capacity beside it. Each has an
	// entry in Risks. If the user agrees, copy the list to the request. Otherwise those updates wait for capacity until their deadline.
	StopFirst []string `json:"stop_first,omitempty"`
	// Details has general facts about the changes that need no decision. `mezzo up --verbose` prints them.
	Details []string `json:"details,omitempty"`
	// Questions has the changes of data that need consent, also those that the request has answered. Only a plan or a dry run
	// succeeds with open ones.
	Questions []DataQuestion `json:"questions,omitempty"`
	// Snapshots has the changes of the policies that the file gives to volumes. Field is the name of the volume.
	Snapshots []Difference `json:"snapshots,omitempty"`
}

// Action is what a request does to one service.
type Action string

// The actions of a plan.
const (
	Unchanged  Action = "unchanged"
	Create     Action = "create"
	Update     Action = "update" // a new version replaces the tasks
	Resize     Action = "resize" // the tasks get a new size, and are replaced only where their agent has no free capacity
	Adjust     Action = "adjust" // the tasks stay; their number or a policy changes
	Remove     Action = "remove"
	StopTasks  Action = "stop"  // the tasks end, and the service stays
	StartTasks Action = "start" // a stopped service gets tasks again
)

// Change is the part of a Plan for one service or job.
type Change struct {
	Service     string       `json:"service"`
	Action      Action       `json:"action"`
	Kind        spec.Kind    `json:"kind,omitempty"`    // what the service is after the change; only set in the plan for a file
	Version     uint64       `json:"version,omitempty"` // the service's version after the change
	Release     uint64       `json:"release,omitempty"` // the release that it deploys or returns to; 0 if none, as for a restart
	Differences []Difference `json:"differences,omitempty"`
	Notes       []string     `json:"notes,omitempty"` // how it will be done, such as "stops first: it has a volume"
}

// Difference is one changed field. It never shows the value of a secret.
type Difference struct {
	Field string `json:"field"` // such as "image" or "env.PORT"
	Old   string `json:"old,omitempty"`
	New   string `json:"new,omitempty"`
}

// What a Difference has in place of the value of a secret.
const (
	SecretValue   = "(secret)"
	SecretChanged = "(secret, changed)" // as New, if Old is a secret too
	// SecretUnsure replaces SecretChanged if the values were not compared. At least one secret of the service differs then.
	SecretUnsure = "(secret, may have changed)"
)

// Refusal is the body of an answer with a status of 400 or more. Below 500, nothing has changed.
type Refusal = refusal.Refusal

// Problem is one reason for a Refusal.
type Problem = refusal.Problem

// MaxProblems limits Refusal.Problems.
const MaxProblems = refusal.MaxProblems
