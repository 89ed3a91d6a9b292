// Package labels defines the labels that mezzo itself adds to messages of the v1 API, for
// facts that have no field there.
package labels

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

// ExitCode is a label of a command task's last status. Its value is the exit code in
// decimal, or 128 plus the signal's number if a signal killed the task. As in a shell, 127
// can also mean that the command was not found, and 126 that it can't be run. The status
// has no such label if the agent does not know how the command ended.
const ExitCode = "mezzo.exit_code"

// NotListening is a label of the statuses of a service's running task while no process in it listens on the target of a
// published port. Its value is a text for people, such as "nothing listens on port 80, only on 8000".
const NotListening = "mezzo.not_listening"

// Image is a label of the statuses of a service's task, and of a task that only pulls an image, once the agent has the
// image. Its value is the digest of the index or manifest that the image's name has led to.
const Image = "mezzo.image"

// Libmesos is a label of a framework that uses libmesos.so. Its executors and tasks may
// need the library too, so the agent mounts it into containers that have an image.
const Libmesos = "mezzo.libmesos"

// Shortened is a label of a task, executor or status that was too large for the agent to
// report completely. Its value is the original size in bytes.
const Shortened = "mezzo.shortened_bytes"

// Digest is a label that replaces all labels of a reservation if they are too long to be
// repeated in every offer. Its value is their SHA-256.
const Digest = "mezzo.labels_sha256"

// DrainNotice is a label of a task that its framework moves by itself when the agent is drained. Its
// value is a duration such as "5m". Instead of killing the task at once, the master sends a status
// update with the task's current state and REASON_AGENT_DRAINING, and kills it after that time.
// With a value of 12 hours or more, the master kills the task only if the drain has a max_grace_period.
const DrainNotice = "mezzo.drain_notice"

// DrainNoticeOf returns the value of the label DrainNotice, or 0 if l has no valid one.
func DrainNoticeOf(l *v1.Labels) time.Duration {
	for _, label := range l.GetLabels() {
		if label.GetKey() == DrainNotice {
			d, _ := time.ParseDuration(label.GetValue()) // 0 after an error
			return max(d, 0)
		}
	}
	return 0
}

// Login is a label that the master gives to a framework of a team. Its value is the member that has subscribed it, and
// only that member can subscribe it again.
const Login = "mezzo.login"

// Value returns the value of the first label with a key, or "".
func Value(l *v1.Labels, key string) string {
	for _, label := range l.GetLabels() {
		if label.GetKey() == key {
			return label.GetValue()
		}
	}
	return ""
}

// Project is a label of the tasks of a service or job. Their name is "PROJECT/SERVICE".
const Project = "mezzo.project"

// Slot is a label of a task with the label Project. Its value is the number of the replica.
const Slot = "mezzo.slot"

// DependsOn is a label of a task with the label Project. Its value has the names of the services of that project that the task needs,
// also through others, with commas between them. At a shutdown of the machine, their tasks there stop after this one.
const DependsOn = "mezzo.depends_on"

// MaxDependsOn limits the names in the label DependsOn. An agent ignores further ones.
const MaxDependsOn = 64

// OneOff is a label of the task of a one-off job, such as one of `mezzo run`. The task's ID begins with that of the job.
const OneOff = "mezzo.one_off"

// Array is a label of the task of an array's element or a gang's rank. Its value is the ID of the array or the gang.
const Array = "mezzo.array"

// Submitter is a label of the tasks of a one-off job or a project's job. Its value is the account that submitted the job.
const Submitter = "mezzo.submitter"

// Stream is a label of a task whose stdin, stdout and stderr belong to one client; see web.StreamPath. Its value is the SHA-256 of that
// client's key, in hexadecimal.
const Stream = "mezzo.stream"

// StreamInput is a label of a task with the label Stream whose client sends its stdin. Its value is "true".
const StreamInput = "mezzo.stream_input"

// Run is a label of the tasks of a project's job. Its value is the number of the run.
const Run = "mezzo.run"

// IsJob reports whether a task with these labels belongs to a one-off job, or to a project's job.
func IsJob(l *v1.Labels) bool { return has(l, OneOff) || has(l, Run) }

// GraceAtLimit is a label of a task with a max_completion_time. Its value is "true". At that time the task gets its stop signal
// and its grace period, instead of SIGKILL. It fails all the same.
const GraceAtLimit = "mezzo.grace_at_limit"

// ServiceOf returns the project and the service or job of a task with this name and these labels, or empty strings.
func ServiceOf(name string, l *v1.Labels) (project, service string) {
	if project = Value(l, Project); project != "" {
		if service, ok := strings.CutPrefix(name, project+"/"); ok {
			return project, service
		}
	}
	return "", ""
}

// WithShortened returns a label list that contains only Shortened. size is the original size in
// bytes.
func WithShortened(size int) *v1.Labels {
	return &v1.Labels{Labels: []*v1.Label{{Key: proto.String(Shortened), Value: proto.String(strconv.Itoa(size))}}}
}

// WithDigest returns a label list that contains only Digest. sum is the SHA-256 of the replaced
// labels.
func WithDigest(sum string) *v1.Labels {
	return &v1.Labels{Labels: []*v1.Label{{Key: proto.String(Digest), Value: proto.String(sum)}}}
}

// AddLibmesos adds the label Libmesos to a framework that does not have it yet.
func AddLibmesos(f *v1.FrameworkInfo) {
	if UsesLibmesos(f) {
		return
	}
	if f.Labels == nil {
		f.Labels = &v1.Labels{}
	}
	f.Labels.Labels = append(f.Labels.Labels, &v1.Label{Key: proto.String(Libmesos)})
}

// UsesLibmesos reports whether a framework has the label Libmesos.
func UsesLibmesos(f *v1.FrameworkInfo) bool { return has(f.GetLabels(), Libmesos) }

func has(l *v1.Labels, key string) bool {
	return slices.ContainsFunc(l.GetLabels(), func(label *v1.Label) bool { return label.GetKey() == key })
}

// WithExitCode returns a label list that contains only ExitCode.
func WithExitCode(code int) *v1.Labels {
	return &v1.Labels{Labels: []*v1.Label{{Key: proto.String(ExitCode), Value: proto.String(strconv.Itoa(code))}}}
}

// ExitCodeOf returns the value of the label ExitCode, and whether l has a valid one.
func ExitCodeOf(l *v1.Labels) (code int, ok bool) {
	for _, label := range l.GetLabels() {
		if label.GetKey() == ExitCode {
			code, err := strconv.ParseUint(label.GetValue(), 10, 8)
			return int(code), err == nil
		}
	}
	return 0, false
}
