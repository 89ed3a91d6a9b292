package examine

import (
	"context"

	"mezzo/doctor"
	"mezzo/network"
)

// tryNetwork returns what a task reaches on the machine of a running agent. After an error, it returns what is known.
func tryNetwork(ctx context.Context, try func(context.Context) (network.Trial, error)) (*doctor.TaskNetwork, error) {
	trial, err := try(ctx)
	facts := &doctor.TaskNetwork{}
	for _, a := range trial.Attempts {
		p := doctor.TaskPath{Destination: string(a.Destination), To: a.Address.String()}
		if a.Err != nil {
			p.Error = a.Err.Error()
		}
		if a.Drop != nil {
			p.DroppedBy, p.Firewall = a.Drop.String(), a.Drop.Owner()
		}
		facts.Paths = append(facts.Paths, p)
	}
	return facts, err
}
