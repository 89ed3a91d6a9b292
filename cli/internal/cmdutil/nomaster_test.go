package cmdutil

import (
	"strings"
	"testing"

	"mezzo/client/login"
)

// TestNoMasterAdvice checks that only a machine outside any cluster is sent to `mezzo local`, which is another cluster.
func TestNoMasterAdvice(t *testing.T) {
	for _, row := range []struct {
		here        Membership
		asked, want string
	}{
		{Membership{}, DefaultMaster, "start one with `sudo mezzo local` (a trial) or `sudo mezzo init`"},
		{Membership{MasterUnit: "mezzo-master.service", Masters: "h1:5050"}, DefaultMaster, "`sudo systemctl start mezzo-master.service`"},
		{Membership{Masters: "h1:5050,h2:5050"}, DefaultMaster, "`mezzo login --master=h1:5050,h2:5050`"},
		{Membership{}, "h1:5050", "check --master"},
	} {
		o := Operator{Logins: &login.Transport{}, membership: func() Membership { return row.here }}
		got := o.noMasterAdvice([]string{row.asked})
		hasCluster := !strings.Contains(row.want, "mezzo local")
		if !strings.Contains(got, row.want) || strings.Contains(got, "mezzo local") == hasCluster ||
			strings.Contains(got, "Tasks keep running") != hasCluster {
			t.Errorf("%+v asks %s: got %q, want %q", row.here, row.asked, got, row.want)
		}
	}
}
