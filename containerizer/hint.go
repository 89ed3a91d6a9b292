package containerizer

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/lazy"
	"mezzo/containerizer/imagescan"
	"mezzo/containerizer/logger"
	"mezzo/internal/tenantfs/files"
)

// Where mezzo is stricter than Docker, a program fails with the kernel's error, such as "operation not
// permitted". If a failed container's last output fits one of its restrictions, its Termination gets a
// hint that names the setting. A hint is only text: no decision depends on it.

// restrictions lists what a container lacks although its image may rely on it.
type restrictions struct {
	UserNamespace bool              `json:",omitempty"` // most IDs above 65535 don't exist
	Programs      map[string]string `json:",omitempty"` // a file capability that the program may not get, by its name
	NotRoot       bool              `json:",omitempty"` // only PID 1 gets file capabilities (see usesFileCapabilities)
}

// restrictionsLabel returns the value of labelRestrictions for a container.
func restrictionsLabel(o *specs.Spec, programs []imagescan.Program) string {
	const maxPrograms = 32 // with short names, they fit into the 4096 bytes of a label
	r := restrictions{UserNamespace: len(o.Linux.UIDMappings) > 0, Programs: make(map[string]string), NotRoot: isUnprivilegedUser(o.Process)}
	for _, p := range programs {
		for _, name := range p.Capabilities {
			withheld := o.Process.Capabilities != nil && !slices.Contains(o.Process.Capabilities.Permitted, name)
			mayLack := withheld || r.NotRoot && r.Programs[p.Name] == ""
			if mayLack && programName().FindString(p.Name) == p.Name && len(r.Programs) < maxPrograms {
				r.Programs[p.Name] = strings.TrimPrefix(name, "CAP_")
			}
		}
	}
	encoded, _ := json.Marshal(r) // plain data
	return string(encoded)
}

var (
	programName     = lazy.Regexp(`[\w.+-]{1,64}`)
	deniedMessage   = lazy.Regexp(`(?i)not permitted|permission denied|as root|privilege|capabilit`)
	unmappedMessage = lazy.Regexp(`(?i)(chown|chgrp|ownership|set\w*[ug]id|groups|switching to).*invalid argument`)
)

// highIDAdvice explains which IDs a container in a user namespace has.
const highIDAdvice = "a user or group ID above 65535 exists only if the image or the task names it: " +
	"add it with the docker option group-add, or run the agent with --user_namespaces=off"

// hintFor returns the hint for a failed container; empty if there is none.
func hintFor(rec record) string {
	var r restrictions
	if json.Unmarshal([]byte(rec.labels[labelRestrictions]), &r) != nil {
		return ""
	}
	for line := range strings.Lines(lastErrors(rec)) {
		if r.UserNamespace && unmappedMessage().MatchString(line) {
			return highIDAdvice
		}
		if !deniedMessage().MatchString(line) {
			continue
		}
		for _, word := range programName().FindAllString(line, -1) {
			if name := r.Programs[word]; name != "" {
				return r.capabilityAdvice(word, name)
			}
		}
	}
	return ""
}

// capabilityAdvice explains how a program gets its file capability.
func (r restrictions) capabilityAdvice(program, capability string) string {
	problem := "which the task lacks:"
	if r.NotRoot {
		problem = "which a user other than root gets only if the program is the task's command, with init=false. If the task lacks it,"
	}
	return fmt.Sprintf("%s has the file capability %s, %s ask for it with the docker option cap-add "+
		"or linux_info.effective_capabilities; most capabilities need the agent's --allow_privileged", program, capability, problem)
}

// lastErrors returns the end of a container's stderr; empty if it can't be read.
func lastErrors(rec record) string {
	const maxBytes = 2048
	place := files.Place{Root: rec.labels[labelSandbox], Rel: logger.Stderr}
	if rec.labels[labelTerminal] != "" {
		place.Rel = logger.Stdout
	}
	_, size, _ := files.Read(place, 0, 0)
	text, _, _ := files.Read(place, max(0, size-maxBytes), maxBytes)
	return string(text)
}
