package pods

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/mezzo/audit"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
	"mezzo/orchestrator/pods/translate"
)

// inLane calls serve when the account has room for another change, and the team may make one.
func (q *request) inLane(serve func() error) error {
	ctx := q.r.Context()
	intake.EndTurn(ctx) // the lane bounds the bodies, which may arrive slowly
	leave, err := q.term.bodies.Enter(ctx, guard.Account(ctx))
	if err != nil {
		return err
	}
	defer leave()
	if err := q.throttle(ctx); err != nil {
		return err
	}
	return serve()
}

// body reads the body of a change. Call it from inLane.
func (q *request) body() (mediaType string, text []byte, err error) {
	text, err = io.ReadAll(http.MaxBytesReader(q.w, q.r.Body, object.MaxBytes))
	if errors.As(err, new(*http.MaxBytesError)) {
		return "", nil, object.Refuse(http.StatusRequestEntityTooLarge, "the body has more than %d KiB", object.MaxBytes>>10)
	} else if err != nil {
		return "", nil, object.Refuse(http.StatusBadRequest, "read the request: %s", errs.Text(err))
	}
	mediaType, _, _ = strings.Cut(q.r.Header.Get("Content-Type"), ";")
	return strings.TrimSpace(mediaType), text, q.resume()
}

// resume takes a turn for a change that has waited. It returns an error if the login, the driver or the membership has ended.
func (q *request) resume() error {
	ctx := q.r.Context()
	if err := q.driver.checkJob(ctx); err != nil {
		return err
	}
	if err := intake.TakeTurn(ctx); err != nil {
		return err
	}
	if cause := context.Cause(ctx); cause != nil {
		return object.Refuse(http.StatusForbidden, "%s", errs.Text(cause))
	}
	return cmp.Or(q.driver.check(), q.term.authorize(q.caller, access.ManageServices, q.team))
}

// throttleBetweenChanges is namespace.throttle for a request that has a turn.
func (q *request) throttleBetweenChanges() error {
	if q.delay() == 0 {
		return nil
	}
	intake.EndTurn(q.r.Context())
	if err := q.throttle(q.r.Context()); err != nil {
		return err
	}
	return q.resume()
}

// apply is namespace.change for a request. It writes the audit line, and saves nothing in a dry run.
func (q *request) apply(k object.Key, decide func(*history.Revision) (*history.Revision, error)) (*history.Revision, error) {
	var decided *history.Revision
	latest, err := q.change(k, func(old *history.Revision) (_ *history.Revision, err error) {
		decided, err = decide(old)
		err = cmp.Or(err, q.driver.checkChange(decided))
		if q.query.Has("dryRun") {
			return nil, err
		}
		return decided, err
	})
	if err != nil || decided == nil {
		return latest, err
	}
	if q.query.Has("dryRun") {
		defer q.spend(time.Now())
		decided.Text = object.Encode(decided.Object)
		return decided, nil
	}
	what := audit.Do(strings.ToLower(q.r.Method), strings.TrimSuffix(k.Kind.Resource(), "s"), k.Name).In(q.team)
	if q.driver != nil {
		what = what.With("by_pod", q.driver.pod.Metadata.Name)
	}
	q.term.guard.AuditJob(q.r, what)
	return latest, nil
}

// write serves POST, PUT and PATCH.
func (q *request) write() error {
	mediaType, text, err := q.body()
	if err != nil {
		return err
	}
	isPatch := q.r.Method == http.MethodPatch
	if isPatch && (mediaType != object.ApplyPatch || q.get(q.key) != nil) {
		return q.update(func(old *object.Object) (*object.Object, error) { return object.Patch(old, mediaType, text) })
	}
	if !isPatch && cmp.Or(mediaType, jsonType) != jsonType {
		return object.Refuse(http.StatusUnsupportedMediaType, "mezzo reads only %s, not %.100s; "+
			"with `kubectl create`, append `--dry-run=client -o json | kubectl apply -f -`", jsonType, mediaType)
	}
	o, err := object.Decode(q.key.Kind, text)
	if err != nil {
		return err
	}
	if q.r.Method == http.MethodPut {
		return q.update(func(*object.Object) (*object.Object, error) { return o, nil })
	}
	return q.create(o)
}

// checkPlace refuses an object whose name or namespace differs from the path.
func (q *request) checkPlace(o *object.Object) error {
	m := &o.Metadata
	m.Namespace = cmp.Or(m.Namespace, q.team)
	if m.Namespace != q.team || cmp.Or(q.key.Name, m.Name) != m.Name {
		return object.Refuse(http.StatusBadRequest, "the object is %.70s/%.253s, which differs from the path", m.Namespace, m.Name)
	}
	return nil
}

func (q *request) create(o *object.Object) error {
	if err := q.checkPlace(o); err != nil {
		return err
	}
	m := &o.Metadata
	if m.Name == "" && m.GenerateName != "" {
		m.Name = fmt.Sprintf("%.58s%.5s", m.GenerateName, strings.ToLower(rand.Text()))
	}
	m.UID, m.Created = uuid.NewString(), object.Stamp(time.Now())
	m.ResourceVersion, m.Deletion, m.DeletionGrace = "", time.Time{}, nil
	if err := o.Check(); err != nil {
		return err
	}
	next := &history.Revision{Object: o}
	if err := q.admit(next); err != nil {
		return err
	}
	saved, err := q.apply(o.Key(), func(old *history.Revision) (*history.Revision, error) {
		switch {
		case old != nil:
			return nil, o.Key().Exists()
		case o.Kind == object.Service:
			return next, cmp.Or(q.checkService(o), q.checkRoom(o, nil))
		}
		return next, q.checkRoom(o, nil)
	})
	if err == nil {
		answer(q.w, http.StatusCreated, saved.Text)
	}
	return err
}

// admit gives the first revision of an object its status and its record, and checks that the caller may have that object.
func (q *request) admit(next *history.Revision) (err error) {
	q.driver.sign(&next.Launch)
	switch o := next.Object; o.Kind {
	case object.Pod:
		o.Status.Phase = object.Pending
		next.Launch.Creator = creatorOf(q.caller)
		if q.driver != nil {
			next.Launch.DriverJob = translate.JobID(q.driver.pod)
		}
		if next.Launch.Claims, err = q.bind(o); err != nil {
			return err
		}
		return q.review(q.r.Context(), next, q.driver)
	case object.ConfigMap:
		next.Launch.ByMember = q.driver == nil
		return nil
	case object.VolumeClaim:
		o.Status.Phase = object.Bound
		return cmp.Or(q.driver.checkChange(next), q.checkClaim(o))
	default:
		return nil
	}
}

// update replaces an object with what edit returns for it.
func (q *request) update(edit func(old *object.Object) (*object.Object, error)) error {
	saved, err := q.apply(q.key, func(old *history.Revision) (*history.Revision, error) {
		if old == nil {
			return nil, q.key.NotFound()
		}
		o, err := edit(old.Object)
		if err != nil {
			return nil, err
		}
		if err := cmp.Or(q.checkPlace(o), o.Replace(old.Object)); err != nil || bytes.Equal(object.Encode(o), old.Text) {
			return nil, err
		}
		next := &history.Revision{Object: o, Launch: old.Launch}
		if !o.SameData(old.Object) {
			q.driver.sign(&next.Launch)
		}
		return next, q.checkRoom(o, old)
	})
	if err == nil {
		answer(q.w, http.StatusOK, saved.Text)
	}
	return err
}

// deleteOptions are the options of a DELETE, from its body or its query.
type deleteOptions struct {
	Grace         *int64   `json:"gracePeriodSeconds"`
	Propagation   string   `json:"propagationPolicy"`
	Orphan        bool     `json:"orphanDependents"`
	DryRun        []string `json:"dryRun"`
	Preconditions struct {
		UID             string `json:"uid"`
		ResourceVersion string `json:"resourceVersion"`
	} `json:"preconditions"`
}

func (q *request) deleteOptions() (o deleteOptions, err error) {
	_, text, err := q.body()
	if err != nil {
		return o, err
	}
	o.Propagation, o.Orphan = q.query.Get("propagationPolicy"), q.isTrue("orphanDependents")
	if q.query.Has("gracePeriodSeconds") {
		o.Grace = new(int64)
		*o.Grace, err = strconv.ParseInt(q.query.Get("gracePeriodSeconds"), 10, 64)
	}
	const maxOptionBytes = 4096
	if len(text) > 0 && err == nil {
		err = json.Unmarshal(text[:min(len(text), maxOptionBytes)], &o)
	}
	switch {
	case err != nil:
		return o, object.Refuse(http.StatusBadRequest, "the options are malformed: %.200s", err.Error())
	case o.Orphan || cmp.Or(o.Propagation, "Background") != "Background":
		return o, object.Refuse(http.StatusUnprocessableEntity, "propagationPolicy: mezzo supports only Background")
	case o.Grace != nil && *o.Grace < 0:
		*o.Grace = 1 // as in Kubernetes
	case o.Grace != nil:
		*o.Grace = min(*o.Grace, object.MaxGraceSeconds)
	}
	if len(o.DryRun) > 0 {
		q.query.Set("dryRun", "All")
	}
	return o, nil
}

// delete deletes the named object, or all selected ones.
func (q *request) delete() error {
	options, err := q.deleteOptions()
	if err != nil {
		return err
	}
	if q.key.Name == "" {
		return q.deleteAll(options)
	}
	last, err := q.apply(q.key, func(old *history.Revision) (*history.Revision, error) {
		if old == nil {
			return nil, q.key.NotFound()
		}
		m, want := &old.Object.Metadata, options.Preconditions
		if cmp.Or(want.UID, m.UID) != m.UID || cmp.Or(want.ResourceVersion, m.ResourceVersion) != m.ResourceVersion {
			return nil, q.key.Unmet()
		}
		return deletion(old, options.Grace), nil
	})
	switch {
	case err != nil:
		return err
	case q.key.Kind == object.ConfigMap:
		answer(q.w, http.StatusOK, object.Encode(object.Deleted(last.Object)))
	default:
		answer(q.w, http.StatusOK, last.Text)
	}
	return nil
}

func (q *request) deleteAll(options deleteOptions) error {
	s, err := q.selector()
	if err != nil {
		return err
	}
	all, last := q.list(q.key.Kind, s)
	for _, one := range all {
		if err := q.throttleBetweenChanges(); err != nil {
			return err
		}
		_, err := q.apply(one.Object.Key(), func(old *history.Revision) (*history.Revision, error) {
			if old == nil || !s.Matches(old.Object) {
				return nil, nil
			}
			return deletion(old, options.Grace), nil
		})
		if err != nil {
			return err
		}
	}
	q.answerList(all, last)
	return nil
}
