package output

import (
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
)

// AddTeamFlags adds --team to the commands that the messages of a project quote. They then work for a reader who has reached the
// project with --team or --all.
func AddTeamFlags(p *services.Project) {
	texts := []*string{&p.Blocked}
	for i := range p.Services {
		s := &p.Services[i]
		texts = append(texts, &s.Message)
		if s.Outage != nil {
			texts = append(texts, &s.Outage.Next)
		}
		if s.Overdue != nil {
			texts = append(texts, &s.Overdue.Next)
		}
		if s.Rollout != nil {
			texts = append(texts, &s.Rollout.Message)
		}
		for j := range s.Tasks {
			texts = append(texts, &s.Tasks[j].Message)
		}
	}
	for _, text := range texts {
		*text = teams.AddFlag(*text, p.Team)
	}
}
