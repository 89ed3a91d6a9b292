package pods

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
)

// Programs put passwords into the plain variables of their pods, as Spark does with the secret of its executors. So those values are
// hidden like the ones of any job: from callers who may only read, and in the log.

// hiddenValue replaces the value of a variable.
const hiddenValue = "(hidden)"

// appliedAnnotation is where `kubectl apply` keeps a copy of the whole pod.
const appliedAnnotation = "kubectl.kubernetes.io/last-applied-configuration"

// hidesValues reports whether the request is about pods, and its caller may not see their variables.
func (q *request) hidesValues() bool {
	return q.key.Kind == object.Pod && q.term.authorize(q.caller, access.ManageServices, q.team) != nil
}

// visible returns the revisions as the caller may see them.
func (q *request) visible(all ...*history.Revision) []*history.Revision {
	if !q.hidesValues() {
		return all
	}
	shown := make([]*history.Revision, len(all))
	for i, r := range all {
		pod := withoutValues(*r.Object)
		shown[i] = &history.Revision{Object: &pod, Text: object.Encode(pod)}
	}
	return shown
}

// visibleText is visible for the JSON of an object.
func (q *request) visibleText(text []byte) []byte {
	if !q.hidesValues() {
		return text
	}
	var pod object.Object
	_ = json.Unmarshal(text, &pod) // object.Encode has written it
	return object.Encode(withoutValues(pod))
}

func withoutValues(pod object.Object) object.Object {
	pod.Metadata.Annotations = maps.Clone(pod.Metadata.Annotations)
	delete(pod.Metadata.Annotations, appliedAnnotation)
	pod.Spec.Containers = slices.Clone(pod.Spec.Containers)
	for i, c := range pod.Spec.Containers {
		env := slices.Clone(c.Env)
		for j := range env {
			if env[j].Value != "" {
				env[j].Value = hiddenValue
			}
		}
		pod.Spec.Containers[i].Env = env
	}
	return pod
}

// sealedMark begins an encrypted revision in the log. That is no JSON, so a master that can't decrypt it refuses the whole namespace.
const sealedMark = "sealed:"

// seals reports whether revisions are saved encrypted. They are not while a master of the previous release may lead again.
func (t *term) seals() bool { return t.deps.SealKey != nil && t.isCurrent() }

// seal returns the value of a revision's variable.
func (n *namespace) seal(variable string, r *history.Revision) ([]byte, error) {
	if !n.term.seals() {
		return r.Stored(), nil
	}
	sealed, err := n.term.deps.SealKey.Seal(variable, r.Stored())
	return append([]byte(sealedMark), sealed...), err
}

// unseal returns the JSON in the value of a revision's variable.
//
// Errors: errs.Corrupt.
func (n *namespace) unseal(variable string, value []byte) ([]byte, error) {
	sealed, isSealed := bytes.CutPrefix(value, []byte(sealedMark))
	switch {
	case !isSealed:
		return value, nil
	case n.term.deps.SealKey == nil:
		return nil, fmt.Errorf("it is encrypted, but this master runs without --tls: %w", errs.Corrupt)
	}
	return n.term.deps.SealKey.Open(variable, sealed)
}
