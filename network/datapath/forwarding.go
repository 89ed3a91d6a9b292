package datapath

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"mezzo/internal/atomicfile"
	"mezzo/network/wiring"
)

// Tasks need the kernel to forward their packets, but the machine must not become a router for anyone else.
//
// The kernel forwards a packet if the device on which it arrives has the setting "forwarding". A change of net.ipv4.ip_forward
// only overwrites that setting of all devices. So we set the devices, and never touch ip_forward. It keeps the meaning that
// Docker, libvirt and operators give it: this machine is meant to forward.
//
//	ip_forward   the devices          our table
//	0            we switch them on    drops what is neither from nor to a task
//	1            we leave them alone  leaves such packets to the machine's firewall
//
// A record in the run directory says what the devices did before. Like the settings, it ends with a reboot.

// RunDir is the usual Config.RunDir.
const RunDir = "/run/mezzo"

// forwarding is the record.
type forwarding struct {
	// Guarded is true if ip_forward is 0, so that the table must stop the packets of others.
	Guarded bool `json:"guarded"`
	// Default is what new devices did before, and Except has the devices that did the opposite. They are set only if Guarded is.
	Default bool     `json:"default,omitempty"`
	Except  []string `json:"except,omitempty"`
}

// newDevices is the name under which the kernel keeps the settings for new devices.
const newDevices = "default"

func forwardingOf(device string) string { return "ipv4/conf/" + device + "/forwarding" }
func forwards(device string) bool       { return sysctlValue(forwardingOf(device)) != "0" }
func isRouter() bool                    { return sysctlValue("ipv4/ip_forward") != "0" }

// recordPath names the record by the cookie of the network namespace, because several of these may share a run directory. The
// cookie is 0 before Linux 5.14.
func recordPath(runDir string) string {
	var cookie uint64
	if fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0); err == nil {
		cookie, _ = unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
		_ = unix.Close(fd)
	}
	return filepath.Join(runDir, fmt.Sprintf("forwarding-%d.json", cookie))
}

// ipv4Devices returns the names of the devices that have IPv4 settings.
func ipv4Devices() (names []string, err error) {
	entries, err := os.ReadDir("/proc/sys/net/ipv4/conf")
	for _, e := range entries {
		if !slices.Contains([]string{"all", newDevices, "lo"}, e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// readForwarding returns the record, or the zero value if there is none.
func readForwarding(runDir string) (f forwarding) {
	text, _ := os.ReadFile(recordPath(runDir))
	if json.Unmarshal(text, &f) != nil {
		return forwarding{}
	}
	return f
}

// forwardsWithoutUs reports whether a device would forward without the cluster network, while ip_forward is 0. Once there is a record,
// a setting that is on may be our own work, so only one that is off tells something new.
func (f forwarding) forwardsWithoutUs(device string) bool {
	return forwards(device) && (!f.Guarded || f.Default != slices.Contains(f.Except, device))
}

// next returns what the table must guard, given the earlier record.
func (f forwarding) next() (next forwarding, err error) {
	if isRouter() {
		return next, nil
	}
	next = forwarding{Guarded: true, Default: f.forwardsWithoutUs(newDevices)}
	next.Except, err = ipv4Devices()
	next.Except = slices.Compact(slices.Sorted(slices.Values(append(next.Except, f.Except...)))) // a device may come back
	next.Except = slices.DeleteFunc(next.Except, func(name string) bool {
		return strings.HasPrefix(name, devicePrefix) || f.forwardsWithoutUs(name) == next.Default
	})
	return next, err
}

// isOutdated reports whether the machine's settings no longer fit the record, or a device has stopped forwarding for us.
func (f forwarding) isOutdated() bool {
	next, _ := f.next() // without the list of devices, it still compares the rest
	if next.Guarded != f.Guarded || next.Default != f.Default || !slices.Equal(next.Except, f.Except) {
		return true
	}
	devices, _ := ipv4Devices()
	return f.Guarded && slices.ContainsFunc(append(devices, newDevices), func(name string) bool {
		return !strings.HasPrefix(name, devicePrefix) && !forwards(name)
	})
}

// recordForwarding returns what the table must guard, and saves that before any device is changed.
func recordForwarding(runDir string) (forwarding, error) {
	f, err := readForwarding(runDir).next()
	if !f.Guarded {
		return f, ignoreMissing(os.Remove(recordPath(runDir)))
	}
	text, _ := json.Marshal(f) // it has only plain fields
	if err := errors.Join(err, os.MkdirAll(runDir, 0o711)); err != nil {
		return f, err
	}
	return f, atomicfile.WriteUnsynced(recordPath(runDir), text, 0o600)
}

// switchOn makes all devices forward. The table must guard them already.
func (f forwarding) switchOn() error {
	if !f.Guarded {
		return nil
	}
	if err := setForwarding(newDevices, "1"); err != nil { // first, so that no new device is missed
		return err
	}
	devices, err := ipv4Devices()
	for _, name := range devices {
		err = errors.Join(err, setForwarding(name, "1"))
	}
	return err
}

func setForwarding(device, value string) error {
	err := os.WriteFile("/proc/sys/net/"+forwardingOf(device), []byte(value), 0)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a device may go at any time
		return fmt.Errorf("give the agent a writable /proc/sys, or run `sysctl net.ipv4.ip_forward=1` on its machine: %w", err)
	}
	return nil
}

// RestoreForwarding gives the devices the settings that they had before the cluster network, unless another program has switched
// forwarding on since. Call it before the table is removed. It returns a sentence for what it has done.
func RestoreForwarding(runDir string) (done []string, err error) {
	f := readForwarding(runDir)
	if f.Guarded && !isRouter() {
		switchOff := func(device string) error {
			if !forwards(device) || f.forwardsWithoutUs(device) {
				return nil
			}
			return setForwarding(device, "0")
		}
		failure := switchOff(newDevices) // first, so that no new device is missed
		devices, err := ipv4Devices()
		err = errors.Join(failure, err)
		for _, name := range devices {
			err = errors.Join(err, switchOff(name))
		}
		if err != nil {
			return nil, err
		}
		done = append(done, "switched forwarding off on the devices that did not forward before")
	}
	return done, ignoreMissing(os.Remove(recordPath(runDir)))
}

// bridgedSet has each bridge that has lately passed a packet to the table, twice. The kernel fills it.
const bridgedSet wiring.Set = "bridged"

// noRouter drops the packets that the machine would not forward without the cluster network.
func (r *ruleset) noRouter(f forwarding) {
	if !f.Guarded {
		return
	}
	r.hook("no_router", "filter", unix.NF_INET_FORWARD, filter)
	r.rule("", r.fromOurs, r.accept)
	r.rule("", r.toOurs, r.accept)

	// With the module br_netfilter, the packets between the ports of a bridge come here too, although they are not routed. A rule
	// can compare two devices only by way of a set.
	r.set(bridgedSet, key{inDevice, outDevice}, nil, number(unix.NFTA_SET_FLAGS, unix.NFT_SET_TIMEOUT|unix.NFT_SET_EVAL))
	r.rule("", inDeviceKind.named("bridge"), key{inDevice, inDevice}.load(),
		encode(&expr.Dynset{SrcRegKey: first, SetName: string(bridgedSet), Operation: unix.NFT_DYNSET_OP_UPDATE, Timeout: time.Hour}))
	r.rule("within a bridge", key{inDevice, outDevice}.in(bridgedSet), r.accept)

	verdictFor := map[bool]clause{true: r.accept, false: r.drop}
	for _, name := range f.Except {
		r.rule("", inDevice.named(name), verdictFor[!f.Default])
	}
	r.rule("net.ipv4.ip_forward is 0", verdictFor[f.Default])
}
