package client

import (
	"context"

	"mezzo/api/mezzo/services"
)

// WatchTeam calls changed once the watch is open, and then whenever the services, jobs or volumes of a team may have changed. team is
// as in services.Scope. It follows one leader: call it again if the error IsTransient.
//
// Errors: *Error if the leader refuses the watch; the cause of ctx; io.ErrUnexpectedEOF if the stream breaks.
func (s *Services) WatchTeam(ctx context.Context, team string, changed func()) error {
	r := Request{Path: services.WatchPath, Query: query(services.Scope{Team: team}), MaxBytes: maxEventBytes}
	return readLines(ctx, s.c, r, 5*services.HeartbeatInterval, func(u services.TeamUpdate) error {
		if u.Changed {
			changed()
		}
		return nil
	})
}
