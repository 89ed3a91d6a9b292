package main

import (
	"slices"
	"strings"
	"testing"

	"mezzo/access/authority"
	"mezzo/internal/testenv"
)

// TestRemovedSettings starts a master with removed settings in each source and in each form that 0.3.0 accepts.
func TestRemovedSettings(t *testing.T) {
	addr, port := freeAddr()
	m := testMachine{t: t, dir: t.TempDir()}
	m.write("f", "cluster=lab\nmax_usage_samples_per_second=5 # ours")
	r := startDaemon(t, []string{"MESOS_LOG_OFFERS=true"}, "mesos-master", "--config="+m.dir+"/f", "--work_dir="+t.TempDir(),
		"--log_offers", "--ip=127.0.0.1", "--no-log_offers", "--min-offer-share", "cpus:2", "--min_offer_share=", "--port="+port)
	var answer struct{ Flags map[string]string }
	r.get(t, addr, "/flags", &answer)
	if _, listed := answer.Flags["log_offers"]; listed || answer.Flags["cluster"] != "lab" {
		t.Errorf("want the cluster's name, and no removed setting: %v", answer.Flags)
	}
	r.stop(t)
	for _, want := range []string{
		"/f line 2: the setting max_usage_samples_per_second", "variable MESOS_LOG_OFFERS: the setting log_offers",
		"flag --log_offers: the setting log_offers", "flag --no-log_offers: the setting log_offers",
		"flag --min-offer-share: the setting min_offer_share", "flag --min_offer_share: the setting min_offer_share",
	} {
		if !strings.Contains(r.stderr.String(), want+" was removed") {
			t.Errorf("want a warning %q in:\n%s", want, r.stderr.String())
		}
	}
}

// TestRemovedSettingsAreGone checks that no daemon offers a flag whose value it would ignore.
func TestRemovedSettingsAreGone(t *testing.T) {
	for _, k := range []authority.Kind{authority.Master, authority.Agent} {
		for name := range removedSettings {
			if slices.Contains(newDaemon(process{}, k).flags.Names(), name) {
				t.Errorf("the %s still has the flag %s", k, name)
			}
		}
	}
}

// TestRemovedCommands checks that the commands `mezzo maintenance …` point to their replacement, with or without flags.
func TestRemovedCommands(t *testing.T) {
	for _, line := range []string{"mezzo maintenance", "mezzo maintenance start host1", "mezzo maintenance schedule host1 --start=2h"} {
		var out testenv.Output
		code := run(process{args: strings.Fields(line), stdout: &out, stderr: &out})
		if code != 1 || !strings.Contains(out.String(), "`mezzo drain AGENT`") {
			t.Errorf("%s: got the exit code %d, and:\n%s", line, code, out.String())
		}
	}
}
