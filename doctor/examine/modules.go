package examine

import (
	"bytes"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"

	"mezzo/containerizer/apparmor"
	"mezzo/containerizer/ociruntime"
	"mezzo/containerizer/settings"
	"mezzo/doctor"
)

// examineModules returns the facts about the kernel's security modules. running means that the agent runs.
func examineModules(runtime ociruntime.Runtime, running bool) *doctor.SecurityModules {
	enforce, _ := os.ReadFile("/sys/fs/selinux/enforce") // missing without SELinux
	m := &doctor.SecurityModules{AppArmor: apparmor.Host.Enabled(), SELinux: string(enforce) == "1"}
	if m.SELinux {
		m.Confined = confinedPrograms(inSystemPath("containerd"), runtime.Path)
	}
	if !m.AppArmor {
		return m
	}
	_, err := exec.LookPath(inSystemPath(apparmor.Parser))
	m.NoParser = err != nil
	if running && os.Geteuid() == 0 {
		m.Loaded = new(apparmor.Host.Has(settings.DefaultAppArmor))
		m.Stacked = runtime.StacksAppArmor(ociruntime.HostProfile)
	}
	return m
}

// confinedPrograms returns the paths of the programs that SELinux's reference policy, which Debian uses, moves to a domain that
// may not read the agent's files.
func confinedPrograms(programs ...string) (confined []string) {
	for _, program := range programs {
		path, _ := exec.LookPath(program) // a missing program has a finding of its own
		label := make([]byte, 256)
		_, _ = unix.Getxattr(path, "security.selinux", label) // without a label, it stays empty
		if bytes.Contains(label, []byte(":dockerd_exec_t:")) || bytes.Contains(label, []byte(":container_engine_exec_t:")) {
			confined = append(confined, path)
		}
	}
	return confined
}
