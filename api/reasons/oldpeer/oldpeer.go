// Package oldpeer translates the sentences of release 0.1.0, which has no reason codes. Call it where a message or a
// record arrives without its code. The phrases are those of that release, so they never change.
//
// A 0.1.0 peer reads the same phrases, so today's messages must keep them for as long as this package exists.
//
//mezzo:pure package
//mezzo:readstext of release 0.1.0
package oldpeer

import (
	"regexp"
	"strconv"
	"strings"

	"mezzo/api/reasons"
)

// Refusal returns the code for an HTTP status with its message, or "".
func Refusal(status int, message string) reasons.Code {
	switch {
	case status == 400 && strings.Contains(message, "cannot be run"):
		return reasons.CommandNotExecutable
	case status == 403 && strings.HasPrefix(message, "this port needs TLS"):
		return reasons.TLSRequired
	case status == 403 && strings.HasSuffix(message, "is not subscribed"), // Mesos has the same words
		status == 403 && strings.HasSuffix(message, "has closed its stream"):
		return reasons.NotSubscribed
	case status == 404 && strings.HasPrefix(message, "no page"):
		return reasons.UnknownPath
	case status == 404 && strings.Contains(message, "is not in the container"):
		return reasons.CommandNotFound
	}
	return ""
}

// LaunchFailure returns the code for the message of a task that has not started, or "".
func LaunchFailure(message string) reasons.Code {
	if strings.Contains(message, "the agent has no cluster network") {
		return reasons.NoClusterNetwork
	}
	return ""
}

// ClosedPort returns the code for the value of the label mezzo.not_listening, or "" if that is empty.
func ClosedPort(text string) reasons.Code {
	switch {
	case text == "":
		return ""
	case strings.Contains(text, " only "):
		return reasons.ListensElsewhere
	}
	return reasons.NotListening
}

var closedPorts = regexp.MustCompile(`^(?:nothing listens on )?port ((?:\d+(?:/udp)?(?:, )?)+)`)

// ClosedPorts returns the TCP ports that the value of the label mezzo.not_listening names as closed.
func ClosedPorts(text string) (ports []int) {
	if match := closedPorts.FindStringSubmatch(text); match != nil {
		for name := range strings.SplitSeq(match[1], ", ") {
			if port, err := strconv.Atoi(name); err == nil {
				ports = append(ports, port)
			}
		}
	}
	return ports
}

var retrySuffix = regexp.MustCompile(`; (next attempt in \S+|the next one is starting|the next one runs, .*)$`)

// Service returns the Reason and the Detail for the Message of a service.
func Service(message string) (code reasons.Code, detail string) {
	if why, ok := strings.CutPrefix(message, "set aside: "); ok {
		return reasons.SetAside, why
	}
	if at := retrySuffix.FindStringIndex(message); at != nil {
		return reasons.Retrying, message[:at[0]]
	}
	return "", ""
}

// Problem returns the code for the title of a problem in /views/attention, or "".
func Problem(title string) reasons.Code {
	if strings.HasPrefix(title, "Set aside: ") {
		return reasons.SetAside
	}
	return ""
}

// Wait returns the code for the WaitsFor of a one-off job, or "".
func Wait(waitsFor string) reasons.Code {
	switch {
	case waitsFor == "room":
		return reasons.NoRoom
	case strings.HasPrefix(waitsFor, "agent "):
		return reasons.AgentSilent
	}
	return ""
}

var newVolume = regexp.MustCompile(`^volume (\S+) is new`)

// NewVolumes returns the volumes that the Notes of a one-off job announce.
func NewVolumes(notes []string) (names []string) {
	for _, note := range notes {
		if match := newVolume.FindStringSubmatch(note); match != nil {
			names = append(names, match[1])
		}
	}
	return names
}

// PortService returns the service that the Holder of a published port names, or "" if it names a task.
func PortService(holder string) string {
	name, _ := strconv.Unquote(strings.TrimPrefix(holder, "service ")) // empty after an error
	return name
}

var (
	errorWords   = regexp.MustCompile(`\b(failed|is failing)\b`)
	warningWords = regexp.MustCompile(`\b(lost|rolled back|degraded)\b`)
	successWords = regexp.MustCompile(`\b(succeeded|is healthy)\b`)
)

// Severity returns the services.Severity for the message of an event.
func Severity(message string) string {
	switch {
	case errorWords.MatchString(message):
		return "error"
	case warningWords.MatchString(message):
		return "warning"
	case successWords.MatchString(message):
		return "success"
	}
	return "info"
}

// KilledByUser reports whether the stored reason for killing a one-off job is a user's command.
func KilledByUser(why string) bool { return why == "it was killed before it started" }

// IsHostPaths reports whether the scheduler's record of a volume stands for the paths of the host that a service mounts.
func IsHostPaths(volume string) bool { return strings.Contains(volume, "/") }

// IsGroupRun reports whether a framework's name is one that `mezzo run --group` has chosen.
func IsGroupRun(name string) bool { return strings.HasPrefix(name, "mezzo run ") }

// Daemon returns the value of discovery.DaemonHeader for the text of /help, or "".
func Daemon(help string) string {
	switch {
	case strings.HasPrefix(help, "The paths of a mezzo master."):
		return "master"
	case strings.HasPrefix(help, "Endpoints of this mezzo agent."):
		return "agent"
	}
	return ""
}
