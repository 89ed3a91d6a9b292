package store

import (
	"context"
	"net/http"
	"time"

	"mezzo/access/authority"
	"mezzo/internal/pause"
)

// Limits of CatchUp, which anonymous clients can cause.
const (
	catchUpInterval = 50 * time.Millisecond // the least time between two questions to the leader
	catchUpTimeout  = 3 * time.Second       // how long a caller waits for the leader
)

// stateQuestion is the body of POST /access/state.
type stateQuestion struct {
	Version uint64 `json:"version"` // of the follower's State
}

// stateAnswer is the answer to a stateQuestion.
type stateAnswer struct {
	Sealed []byte `json:"sealed,omitempty"` // the leader's State; empty unless it is newer
}

// CatchUp gives a follower every change that the leader had confirmed before the call. The follower's replica learns
// of a change a moment later than the client that made it. Concurrent callers share one question to the leader.
//
// If no leader answers in time, the follower keeps its State, because logins must work without a leader.
func (st *Store) CatchUp(ctx context.Context) {
	leader, leads := st.log.Leader()
	if leads || leader == "" {
		return
	}
	called := time.Now()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), catchUpTimeout) // other callers rely on the answer
	defer cancel()
	var asked time.Time
	select {
	case asked = <-st.lastAsked:
	case <-ctx.Done():
		return
	}
	defer func() { st.lastAsked <- asked }()
	if asked.After(called) || pause.For(ctx, time.Until(asked.Add(catchUpInterval))) != nil {
		return
	}
	asked = time.Now()
	var answer stateAnswer
	err := post(ctx, st.client, leader, "/access/state", stateQuestion{st.state().Version}, &answer)
	if err == nil && len(answer.Sealed) > 0 {
		err = st.adopt(answer.Sealed)
	}
	if err != nil {
		st.cfg.Log.Debug("can't ask the leader for newer accounts", "err", err)
	}
}

// SendState serves POST /access/state on the leader.
func (a *API) SendState(w http.ResponseWriter, r *http.Request) {
	var q stateQuestion
	if a.peer(w, r, authority.Master) == "" || !a.hasStore(w) || !decode(w, r, maxClientBytes, &q) {
		return
	}
	var answer stateAnswer
	if s := a.store.latest.Load(); s.state.Version > q.Version {
		answer.Sealed = s.sealed
	}
	respond(w, answer, nil)
}
