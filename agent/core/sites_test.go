package core

import (
	"testing"

	"mezzo/api/mezzo/sites"
)

func TestOnlyOptionalAnswersMayStayAway(t *testing.T) {
	route := sites.Route{Name: "shop.test", Port: 80}
	for _, c := range []struct {
		isOptional bool
		status     int
		passes     bool
	}{{false, 200, true}, {false, 0, false}, {false, 500, false}, {true, 200, true}, {true, 0, true}, {true, 500, false}} {
		w := portWatch{unanswered: []sites.Route{route}}
		if c.isOptional {
			w.unheard = sites.ListRoutes(w.unanswered)
		}
		w.noteAnswers(&PortsChecked{Answers: []SiteAnswer{{route, c.status}}})
		if passes := len(w.unanswered) == 0; passes != c.passes {
			t.Errorf("status %d, optional %t: passes is %t", c.status, c.isOptional, passes)
		}
	}
}
