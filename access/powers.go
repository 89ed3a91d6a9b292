package access

import (
	"slices"

	"mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/grant"
)

// The members of a team share its tasks, but not their permissions. A member who can enter a task, or decide what it runs
// or reads, gets the task's powers over the host. So that member must have them already.

// Powers is what a task may do beyond its container.
type Powers struct {
	Needs []Need       // for UseHost, and for PublishPorts with low ports
	Grant *grant.Grant // has the users that it may run as; nil if they are not known
}

// Held returns the Needs that the task really has. PowersOf assumes root for a task that names no user, but a task whose account
// has a Unix user runs as that user.
func (p Powers) Held() []Need {
	if p.Grant.GetUnixUser() == "" || p.Grant.Allows(HostRoot) {
		return p.Needs
	}
	return slices.DeleteFunc(slices.Clone(p.Needs), Need.isHostRoot)
}

// TouchesFiles reports whether the task uses the host's files or shared storage.
func (p Powers) TouchesFiles() bool { return slices.ContainsFunc(p.Needs, Need.touchesFiles) }

// PowersOf returns the Needs of a task's Powers. user is the one that it runs as,
// and executor is that of its group, or nil.
func PowersOf(user string, t *v1.TaskInfo, executor *v1.ExecutorInfo) (needs []Need) {
	var features []string
	if t.GetExecutor() == nil { // a custom executor's task has no container
		features = HostFeatures(user, t.GetCommand(), t.GetContainer())
	}
	network, _ := request.OfTask(t, executor) // the master refuses a task for which this fails
	features = append(features, NetworkFeatures(network)...)
	for _, n := range network.CNI {
		features = append(features, grant.NetworkPrefix+n.Name)
	}
	for _, f := range features {
		needs = append(needs, Need{Action: UseHost, Object: Object{Value: f}})
	}
	return append(needs, slices.DeleteFunc(Publish(t, executor), func(n Need) bool { return !isLowPort(n.Object.Value) })...)
}

// HasAllPowers reports whether c has the Powers of every task.
func (p *Policy) HasAllPowers(c Caller) bool {
	return p.AllowsAllObjects(c, UseHost) && p.AllowsAllObjects(c, RunTasks) && p.AllowsAllObjects(c, PublishPorts)
}

// Lacks returns the denial of one of the powers, and false if c has all of them.
func (p *Policy) Lacks(c Caller, powers Powers) (denial Decision, found bool) {
	if d, found := p.LacksPermission(c, powers); found {
		return d, true
	}
	return p.LacksIdentity(c, powers)
}

// LacksIdentity is the part of Lacks that compares the Unix user of c with that of the task.
func (p *Policy) LacksIdentity(c Caller, powers Powers) (denial Decision, found bool) {
	if !powers.TouchesFiles() {
		return Decision{}, false
	}
	return p.actsAsOther(c, powers.Grant.GetUnixUser())
}

// LacksPermission is the part of Lacks that asks the rules. Every user in the grant counts, because the task can start further
// processes, and its image can name any user.
func (p *Policy) LacksPermission(c Caller, powers Powers) (denial Decision, found bool) {
	for _, n := range powers.Held() {
		if d := p.Decide(c, n); !d.Allowed {
			return d, true
		}
	}
	if p.AllowsAllObjects(c, RunTasks) {
		return Decision{}, false
	}
	own := p.permission(c, RunTasks)
	for _, users := range powers.Grant.GetUsers() {
		if user, found := own.Lacks(users); found {
			return p.Decide(c, Need{Action: RunTasks, Object: Object{Value: user}}), true
		}
	}
	return Decision{}, false
}

// Input is something of a team that its tasks run or read, and that can change without a new version.
type Input struct {
	Team string    `json:"team"` // empty if it belongs to a framework's login
	Kind InputKind `json:"kind"`
	Name string    `json:"name"` // of a tag: NAME:TAG, or "" for all tags
}

// InputKind is the kind of an Input.
type InputKind string

// The kinds of inputs.
const (
	SecretInput InputKind = "secret"
	TagInput    InputKind = "image"
	VolumeInput InputKind = "volume"
)
