package launch

import (
	"encoding/json"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/volumes"
)

func TestClaimsAreBounded(t *testing.T) {
	for _, c := range []struct {
		volumes, writers int
		want             error
	}{{1000, 0, nil}, {1, 100, nil}, {1001, 0, errs.Invalid}, {1, 101, errs.Invalid}} {
		var claims labels.DataClaims
		for i := range c.volumes {
			claims.Volumes = append(claims.Volumes, labels.DataClaim{Name: strconv.Itoa(i), Writers: make([]string, c.writers)})
		}
		text, _ := json.Marshal(claims)
		err := new(Plan).claimData(&v1.Labels{Labels: []*v1.Label{{Key: new(labels.Data), Value: new(string(text))}}})
		if !errors.Is(err, c.want) {
			t.Errorf("%d volumes with %d writers: got %v, want %v", c.volumes, c.writers, err, c.want)
		}
	}
}

// The commands in a refusal reach webhooks, and must work when they are pasted.
func TestRefusalsOfDataHaveWholeCommands(t *testing.T) {
	p := Plan{Claims: map[string]labels.DataClaim{"pg": {Data: volumes.Identity{ID: "X"}}}}
	p.Spec.Labels = map[string]string{LabelAgent: "S1"}
	for want, found := range map[string]Found{
		"`mezzo volumes use S1 pg` `mezzo volumes restore pg --replace`": {Exists: true},
		"`mezzo volumes restore pg --replace` `mezzo volumes`":           {},
	} {
		const kept = 150 // the command and the image of the launch take the rest of a service's message
		commands := regexp.MustCompile("`.*?`").FindAllString(p.CheckData("pg", found).Error()[:kept], -1)
		if got := strings.Join(commands, " "); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
