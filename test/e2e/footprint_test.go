package e2e

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// machineSettings prints a line "NAME VALUE" for each setting of the machine that an agent could change for other programs. It
// leaves out the sysctls that are counters.
const machineSettings = `
grep -rs . /proc/sys/kernel /proc/sys/vm /proc/sys/fs /proc/sys/user /proc/sys/net/core /proc/sys/net/ipv4 /proc/sys/net/ipv6 \
	--exclude='*-nr' --exclude='*-state' --exclude=nr --exclude=ns_last_pid --exclude-dir=random --exclude-dir=quota \
	--exclude=stat_refresh | sed 's|^/proc/sys/||; s|:| |; s|^|sysctl:|'
grep -s . /sys/block/[sv]d*/queue/scheduler /sys/block/[sv]d*/queue/iosched/* /sys/fs/cgroup/io.cost.* /sys/kernel/mm/*/enabled |
	sed 's|:| |'
findmnt -rn -o TARGET,OPTIONS | grep -v -e mezzo -e ^/run/containerd -e ^/run/user -e ^/run/credentials | sed 's|^|mount:|'
ls /sys/class/net | sed 's|^|device:|; s|$| exists|'
ip -o route | sed 's|^|route:|'
cd /run/systemd/system.control 2>/dev/null && grep -r = . | sed 's|^\./||; s|\.d/.*conf:|:|; s|=| |; s|^|unit:|'
find /etc /usr/bin /usr/sbin /usr/local -type f -printf '%p %s:%T@\n'
`

// TestFootprint compares the machine before the agent's first start with the machine while a task runs. Each difference must be
// in the table of docs/operation/isolation.md.
func TestFootprint(t *testing.T) {
	testenv.Story(t)
	s := setup(t)
	page, err := os.ReadFile("../../docs/operation/isolation.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "## What mezzo changes on a machine")
	section, _, _ = strings.Cut(section, "\n## ")
	var documented []string
	for _, code := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(section, -1) {
		documented = append(documented, code[1])
	}

	s.startTask(t, "tenant", []string{"--cpus=1", "--mem=32", "--network=mezzo"}, "sleep", "3600")
	before, after := settingsByName(s.before), settingsByName(s.sh(t, machineSettings))
	if options := after["mount:"+cgroupRoot]; !strings.Contains(options, "nsdelegate") || !strings.Contains(options, "memory_recursiveprot") {
		t.Errorf("the options of cgroup2 are %q, want those that systemd has set", options)
	}
	agentUnit := s.sh(t, "ps -o unit= -p $(pgrep -of '^"+installDir+"/mezzo local .*--work_dir="+s.work+" ')")
	for name, value := range after {
		old, existed := before[name]
		kind, short, _ := strings.Cut(name, ":")
		switch {
		case old == value:
		case kind == "sysctl" && !existed: // it came with a device or a kernel module
		case kind == "route" && !existed && (strings.Contains(value, "dev mz") || strings.Contains(value, "proto 109")): // mezzo's own mark
		case kind == "unit":
			unit, property, _ := strings.Cut(short, ":")
			isAgent := unit == agentUnit && property == "AllowedCPUs" // An earlier test may have had an exclusive core.
			if !isAgent && !slices.Contains(documented, unit) || !slices.Contains(documented, property) {
				t.Errorf("%s of %s changed from %q to %q, but the docs don't say so", property, unit, old, value)
			}
		case !slices.ContainsFunc(documented, func(pattern string) bool {
			ok, _ := path.Match(pattern, strings.ReplaceAll(short, "/", "."))
			return ok
		}):
			t.Errorf("%s changed from %q to %q, but the docs don't say so", name, old, value)
		}
	}
}

func settingsByName(lines string) map[string]string {
	all := make(map[string]string)
	for line := range strings.Lines(lines) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		all[name] += value
	}
	return all
}
