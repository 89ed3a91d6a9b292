package state

import (
	"testing"

	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/sites"
)

func TestSilentReplicasKeepTheRequiredAnswers(t *testing.T) {
	x, route := newTeam(t), sites.Route{Name: "shop.test", Port: 80}
	named := func(s *spec.Service) { s.Task.Ports = []spec.Port{{Host: route.Name, Target: route.Port}} }
	mustAnswer := func(tag string, answers ...Answer) bool {
		x.Sites.Answers = answers
		return succeed(x.up("s", named, image(tag))).Current.Answered != ""
	}
	x.expect("the first release", mustAnswer("a"), false)
	x.expect("after a good answer", mustAnswer("b", Answer{Visit: Visit{Route: route}, IsGood: true}), true)
	x.expect("while the old replicas hang", mustAnswer("c"), true)
	x.expect("after a server error", mustAnswer("d", Answer{Visit: Visit{Route: route}}), false)
	x.expect("while those replicas hang", mustAnswer("e"), false)
}

func TestSuccessorsOfSilentReplicasMustAnswer(t *testing.T) {
	x, route := newTeam(t), sites.Route{Name: "shop.test", Port: 80}
	named := func(s *spec.Service) { s.Task.Ports = []spec.Port{{Host: route.Name, Target: route.Port}} }
	mustAnswer := func(tag string, facts SiteFacts) bool {
		x.Sites = facts
		return succeed(x.up("s", named, image(tag))).Current.Answered != ""
	}
	x.expect("the first release", mustAnswer("a", SiteFacts{}), false)
	x.expect("after silence", mustAnswer("b", SiteFacts{Silent: []string{route.Name}}), true)
	x.expect("without a ready replica", mustAnswer("c", SiteFacts{}), true)
}
