package httpapi

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/api/errs"
	"mezzo/api/mesos/codec"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/failure"
	"mezzo/internal/httpserve"
	"mezzo/master/core"
)

// authorityChanges maps the operator calls that manage the cluster's certificate authority to their
// implementations. These calls go to the enroll.Registrar and bypass the core. Each function returns
// the response (nil for an empty body).
var authorityChanges = map[master.Call_Type]func(context.Context, *enroll.Registrar, *master.Call) (*master.Response, error){
	master.Call_ROTATE_AUTHORITY:  rotateAuthority,
	master.Call_REVOKE_MACHINE:    revokeMachine,
	master.Call_ROTATE_JOIN_TOKEN: rotateJoinToken,
}

// changeAuthority runs one of authorityChanges and writes its response. The call must already be
// authorized.
func (h *operatorAPI) changeAuthority(
	w http.ResponseWriter, r *http.Request, call *master.Call, out codec.Codec,
	change func(context.Context, *enroll.Registrar, *master.Call) (*master.Response, error), actions []audit.Action,
) {
	if h.deps.Registrar == nil {
		Fail(w, errNoAuthority)
		return
	}
	response, err := change(r.Context(), h.deps.Registrar, call)
	if err != nil {
		Fail(w, err)
		return
	}
	h.guard.Audit(r, actions...)
	if response == nil {
		w.WriteHeader(http.StatusOK)
		return
	}
	body, err := out.Marshal(response)
	if err != nil {
		Fail(w, err)
		return
	}
	httpserve.Respond(w, r, out.ContentType(), body)
}

var errNoAuthority = failure.Unsupported.Errorf("there is no certificate authority: this master runs without certificates: %w",
	errs.Invalid)

func rotateAuthority(ctx context.Context, registrar *enroll.Registrar, call *master.Call) (*master.Response, error) {
	return nil, registrar.Rotate(ctx, call.GetRotateAuthority().GetNotice().AsDuration(), call.GetRotateAuthority().GetSkipSilent())
}

func revokeMachine(ctx context.Context, registrar *enroll.Registrar, call *master.Call) (*master.Response, error) {
	name := call.GetRevokeMachine().GetMachine()
	if name == "" {
		return nil, fmt.Errorf("revoke_machine.machine is missing: %w", errs.Invalid)
	}
	s, err := registrar.Revoke(ctx, name)
	if err != nil {
		return nil, err
	}
	s.Revoked = true // s is the machine's state from before the call
	return &master.Response{
		Type: master.Response_REVOKE_MACHINE.Enum(), RevokeMachine: &master.Response_RevokeMachine{Machine: showMachine(s)},
	}, nil
}

func rotateJoinToken(ctx context.Context, registrar *enroll.Registrar, call *master.Call) (*master.Response, error) {
	kind := authority.Kind(call.GetRotateJoinToken().GetKind())
	if kind != authority.Agent && kind != authority.Master {
		return nil, fmt.Errorf("rotate_join_token.kind is %q: want agent or master: %w", kind, errs.Invalid)
	}
	t, err := registrar.RotateToken(ctx, kind)
	return &master.Response{
		Type: master.Response_ROTATE_JOIN_TOKEN.Enum(), RotateJoinToken: &master.Response_RotateJoinToken{Token: proto.String(t.String())},
	}, err
}

// getAuthority answers the GET_AUTHORITY call.
func (h *operatorAPI) getAuthority(ctx context.Context) (*master.Response, error) {
	if h.deps.Registrar == nil {
		return nil, errNoAuthority
	}
	machines, err := h.deps.Registrar.Machines(ctx)
	if err != nil {
		return nil, err
	}
	a := h.deps.Registrar.Authority()
	answer := &master.Response_GetAuthority{Step: proto.String(string(a.Step()))}
	if a.Step() != authority.Stable { // a rotation of the authority is in progress
		answer.NextStep = core.TimeInfo(a.NextStep())
	}
	for _, root := range a.Roots() {
		shown := &master.Response_GetAuthority_Authority{
			Name: &root.Name, Fingerprint: proto.String(string(root.Fingerprint)), Signs: &root.Signs,
		}
		if root.Expires.Before(time.Unix(0, math.MaxInt64)) { // A certificate without an end has the year 9999, which no TimeInfo can hold.
			shown.Expires = core.TimeInfo(root.Expires)
		}
		answer.Authorities = append(answer.Authorities, shown)
	}
	for _, s := range machines {
		answer.Machines = append(answer.Machines, showMachine(s))
	}
	return &master.Response{Type: master.Response_GET_AUTHORITY.Enum(), GetAuthority: answer}, nil
}

// showMachine converts a machine's state to its API message. Empty strings are left unset.
func showMachine(s enroll.MachineState) *master.Response_GetAuthority_Machine {
	out := &master.Response_GetAuthority_Machine{Behind: &s.Behind, Revoked: &s.Revoked}
	if s.ID != "" {
		out.Id = &s.ID
	}
	if s.Kind != "" {
		out.Kind = proto.String(string(s.Kind))
	}
	if s.Name != "" {
		out.Name = &s.Name
	}
	if !s.Seen.IsZero() {
		out.LastSeen = core.TimeInfo(s.Seen)
	}
	return out
}
