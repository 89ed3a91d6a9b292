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

func TestSuccessorsOfSilentReplicasMustNotFail(t *testing.T) {
	x, route := newTeam(t), sites.Route{Name: "shop.test", Port: 80}
	named := func(s *spec.Service) { s.Task.Ports = []spec.Port{{Host: route.Name, Target: route.Port}} }
	awaits := func(tag string, facts SiteFacts) [2]bool {
		x.Sites = facts
		v := succeed(x.up("s", named, image(tag))).Current
		return [2]bool{v.Answered != "", v.Unheard != ""}
	}
	silent, mayStaySilent := SiteFacts{Silent: []string{route.Name}}, [2]bool{true, true}
	x.expect("the first release", awaits("a", SiteFacts{}), [2]bool{})
	x.expect("after silence", awaits("b", silent), mayStaySilent)
	x.expect("after silence again", awaits("c", silent), mayStaySilent)
	x.expect("without a ready replica", awaits("d", SiteFacts{}), mayStaySilent)
	x.expect("after a good answer", awaits("e", SiteFacts{Answers: []Answer{{Visit{Route: route}, true}}}), [2]bool{true, false})
	x.expect("silence after that", awaits("f", silent), [2]bool{true, false})
}
