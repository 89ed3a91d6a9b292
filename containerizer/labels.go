package containerizer

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"syscall"

	"mezzo/images"
	"mezzo/isolator"
)

// Labels on a container's record in containerd. Apart from the files that mark how far its start
// got, they are all that a restarted or upgraded agent knows about a container, so their names and
// meanings must not change.
const (
	labelOwner     = "mezzo/owner"     // state directory of the agent that owns the container
	labelSpec      = "mezzo/spec"      // digest of the Spec
	labelContainer = "mezzo/container" // what the isolators know about it: an isolator.Container, as JSON
	labelSandbox   = "mezzo/sandbox"   // path of the sandbox on the host
	labelImage     = "mezzo/image"     // digest of the image; empty without one
	labelStop      = "mezzo/stop"      // number of the signal that is sent instead of SIGTERM; empty: SIGTERM itself
	labelInit      = "mezzo/init"      // initFirst or initExecsOnly
	labelTerminal  = "mezzo/terminal"  // "yes" if the container has a terminal, else empty
	labelUser      = "mezzo/user"      // Launched.User
	labelUnixUser  = "mezzo/unix-user" // the Unix user of its account, if all its processes must run as that user; else empty

	labelRestrictions = "mezzo/restrictions" // the container's restrictions, as JSON (see hint.go)
)

// labels returns the labels for the container's record: the Spec's own, plus those that this package
// needs to recover the container.
func (c *Containerizer) labels(s *Spec, isoContainer isolator.Container, img images.Image) (map[string]string, error) {
	encoded, err := json.Marshal(isoContainer)
	if err != nil {
		return nil, fmt.Errorf("encode labels: %w", err)
	}
	labels := maps.Clone(s.Labels)
	if labels == nil {
		labels = make(map[string]string)
	}
	labels[labelOwner] = c.cfg.StateDir
	labels[labelSpec] = s.digest()
	labels[labelContainer] = string(encoded)
	labels[labelSandbox] = s.Sandbox
	labels[labelImage] = img.Digest.String()
	if s.TTY != nil {
		labels[labelTerminal] = "yes"
	}
	if sig := stopSignal(s, img.Config); sig != syscall.SIGTERM {
		labels[labelStop] = strconv.Itoa(int(sig))
	}
	return labels, nil
}

// digest returns a hash by which a retried Launch tells its own container from another one with the same ID.
// It covers only what runs, as which user and where. The agent may be upgraded between the two attempts, and
// then plan other limits, variables or settings for the same task.
func (s *Spec) digest() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %t %q %q %q %q %q", s.Image, s.Shell, s.Value, s.Args, s.User, s.Sandbox, s.Parent))
	return hex.EncodeToString(sum[:])
}
