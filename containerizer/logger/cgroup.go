package logger

import "os"

// cgroupSeparator separates the sandbox path from the cgroup path in the logger's argument. The cgroup path begins
// with a slash too, so the boundary is "//", which no clean path contains.
const cgroupSeparator = "/"

// InCgroup extends an Argument, so that the logger moves itself to the cgroup with that directory. It returns the
// argument unchanged if the directory is empty.
func InCgroup(argument, dir string) string {
	if dir == "" {
		return argument
	}
	return argument + cgroupSeparator + dir
}

// cutCgroup is the inverse of InCgroup. It does without package strings: see the package comment.
func cutCgroup(extended string) (argument, dir string) {
	const prefix = cgroupSeparator + "/sys/"
	for i := len(extended) - len(prefix); i >= 0; i-- {
		if extended[i:i+len(prefix)] == prefix {
			return extended[:i], extended[i+len(cgroupSeparator):]
		}
	}
	return extended, ""
}

// enterCgroup moves this process to the cgroup in dir. When a container runs out of memory, the kernel kills all
// processes in its cgroups, except those with the lowest OOM score. So the logger takes that score first.
func enterCgroup(dir string) error {
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0); err != nil {
		return err
	}
	return os.WriteFile(dir+"/cgroup.procs", []byte("0"), 0)
}
