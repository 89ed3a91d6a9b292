package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestOfferingFlags starts masters with the flags that control offers. It checks that /flags shows
// default, explicit and empty values, and that invalid values make the master exit with an error.
func TestOfferingFlags(t *testing.T) {
	addr, port := freeAddr()
	hosts := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(hosts, []byte("a1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	common := []string{"--ip=127.0.0.1", "--port=" + port, "--work_dir=" + t.TempDir()}
	const domain = `{"fault_domain":{"region":{"name":"west"},"zone":{"name":"a"}}}`
	for _, row := range []struct {
		args []string
		want map[string]string // values in /flags, which normalizes some: it sorts weights and resources, and drops file://
	}{
		{nil, map[string]string{
			"offer_timeout": "1mins", "offer_sizing": "shared",
			"min_allocatable_resources": "cpus:0.01|mem:32", "filter_gpu_resources": "true", "role_sorter": "drf",
			"framework_sorter": "drf", "weights": "", "whitelist": "", "domain": "", "fair_sharing_excluded_resource_names": "",
			"share_by": "framework", "earmark_timeout": "0secs", "contended_offer_timeout": "0secs", // Mesos's, under its name
			"offers_need_cpus": "false",
		}},
		{[]string{
			"--offer_timeout=0secs", "--offer_sizing=whole", "--min_allocatable_resources=cpus:1|mem:8;disk:1",
			"--no-filter_gpu_resources", "--role_sorter=random", "--framework_sorter=random", "--weights=b=0.5,a=2",
			"--whitelist=file://" + hosts, "--domain=" + domain, "--fair_sharing_excluded_resource_names=gpus,disk",
		}, map[string]string{
			"offer_timeout": "0secs", "offer_sizing": "whole", "min_allocatable_resources": "cpus:1|disk:1;mem:8",
			"filter_gpu_resources": "false", "role_sorter": "random", "framework_sorter": "random", "weights": "a=2,b=0.5",
			"whitelist": hosts, "domain": domain, "fair_sharing_excluded_resource_names": "gpus,disk",
		}},
		{[]string{"--min_allocatable_resources="}, map[string]string{"min_allocatable_resources": ""}},
	} {
		r := startDaemon(t, nil, append([]string{"mesos-master"}, append(common, row.args...)...)...)
		var answer struct{ Flags map[string]string }
		r.get(t, addr, "/flags", &answer)
		for name, want := range row.want {
			if got := answer.Flags[name]; got != want {
				t.Errorf("%v: flag %s is %q, want %q", row.args, name, got, want)
			}
		}
		if code := r.stop(t); code != 0 {
			t.Errorf("exit code %d; stderr:\n%s", code, r.stderr.String())
		}
	}
	own := startDaemon(t, nil, append([]string{"mezzo", "master", "--insecure"}, common...)...)
	var answer struct{ Flags map[string]string }
	own.get(t, addr, "/flags", &answer)
	if f := answer.Flags; f["share_by"] != "user" || f["earmark_timeout"] != "10secs" || f["contended_offer_timeout"] != "5secs" ||
		f["offers_need_cpus"] != "true" {
		t.Errorf("mezzo master lacks its own defaults: %v", f)
	}
	own.stop(t)
	for flag, wantErr := range map[string]string{
		"--offer_sizing=half":                        "want shared or whole",
		"--share_by=team":                            "want user or framework",
		"--earmark_timeout=2hrs":                     "earmark_timeout",
		"--role_sorter=lottery":                      "want drf or random",
		"--min_allocatable_resources=ports:[1-2]":    "must be a number without reservations",
		"--min_allocatable_resources=cpus:-1":        "negative",
		"--weights=a=0":                              "from 0.001",
		"--weights=a":                                "role=weight",
		"--whitelist=/no/such/file":                  "/no/such/file",
		"--domain=west":                              "--domain",
		`--domain={"fault_domain":{}}`:               "region",
		`--domain={}`:                                "needs a fault_domain with a region and a zone",
		"--fair_sharing_excluded_resource_names=a,,": "excluded from fair sharing has an empty name",
	} {
		r := startDaemon(t, nil, append([]string{"mesos-master", flag}, common...)...)
		if code := r.wait(t); code != 1 || !strings.Contains(r.stderr.String(), wantErr) {
			t.Errorf("%s: exit code %d; stderr:\n%s", flag, code, r.stderr.String())
		}
	}
}
