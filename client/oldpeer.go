package client

import (
	"cmp"

	"mezzo/api/reasons/oldpeer"
	"mezzo/api/services"
)

// addReasons fills in the fields that an answer of release 0.1.0 lacks.
func addReasons(answer any) {
	switch a := answer.(type) {
	case *services.Status:
		for _, p := range a.Projects {
			for i := range p.Services {
				if s := &p.Services[i]; s.Reason == "" {
					s.Reason, s.Detail = oldpeer.Service(s.Message)
				}
			}
		}
	case *services.Queue:
		for i := range a.Jobs {
			addReasons(&a.Jobs[i])
		}
	case *services.OneOff:
		a.WaitReason = cmp.Or(a.WaitReason, oldpeer.Wait(a.WaitsFor))
		if a.NewVolumes == nil {
			a.NewVolumes = oldpeer.NewVolumes(a.Notes)
		}
	}
}
