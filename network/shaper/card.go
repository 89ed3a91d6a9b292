package shaper

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"mezzo/internal/atomicfile"
	"mezzo/internal/sorted"
)

// Status says whether a card's bandwidth is shared.
type Status struct {
	Card   string
	Rate   Rate   // 0 if it is not shared
	Why    string // why it is not
	Failed bool   // the setting demands that it is shared, and the operator has not prevented that
}

// Inspect returns the status of each running card, by the kernel and the agent's record. It changes nothing.
func Inspect(s Setting, workDir string) ([]Status, error) {
	k, err := openKernel()
	if err != nil {
		return nil, err
	}
	defer k.close()
	r := loadRecord(workDir)
	cards, err := k.cards(s, r)
	if err != nil {
		return nil, err
	}
	var all []Status
	for _, c := range cards {
		if !c.running {
			continue
		}
		rate, why := s.choose(c)
		status := Status{Card: c.name, Why: why}
		switch {
		case rate == 0:
		case !c.ours || k.program(c.index) == 0:
			status.Why, status.Failed = "the agent could not give it a queue", true
		case slices.Contains(r.Incomplete, c.index):
			status.Why, status.Failed = "the agent could not write its classes", true
		default:
			status.Rate = rate
		}
		all = append(all, status)
	}
	for _, name := range sorted.Keys(s.Named) {
		if !slices.ContainsFunc(cards, func(c card) bool { return c.name == name }) {
			all = append(all, Status{Card: name, Why: "the machine has no such device", Failed: true})
		}
	}
	return all, nil
}

// kernel has sockets in the network namespace in which it was opened.
type kernel struct {
	links   *netlink.Handle
	socket  int  // for ioctls
	noCodel bool // the kernel lacks fq_codel; each further attempt would run modprobe
}

func openKernel() (*kernel, error) {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	links, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, errors.Join(err, unix.Close(socket))
	}
	return &kernel{links: links, socket: socket}, nil
}

func (k *kernel) close() {
	k.links.Close()
	_ = unix.Close(k.socket) // it has no data
}

// isCard reports whether a device is hardware, or is named in the setting. Packets of bonds, bridges and VLANs keep their class on the
// way down, so the queue belongs on the cards below them, each of which has a speed of its own.
func (s Setting) isCard(l netlink.Link) bool {
	return l.Type() == "device" && l.Attrs().EncapType == "ether" || s.Named[l.Attrs().Name] > 0
}

// cards returns all cards, and the other devices that are in the record.
func (k *kernel) cards(s Setting, r record) (all []card, err error) {
	links, err := dump(k.links.LinkList)
	if err != nil {
		return nil, err
	}
	queues, err := dump(func() ([]netlink.Qdisc, error) { return k.links.QdiscList(nil) })
	if err != nil {
		return nil, err
	}
	for _, l := range links {
		a := l.Attrs()
		_, noted := r.Cards[a.Index]
		if !s.isCard(l) && !noted {
			continue
		}
		const up = unix.IFF_UP | unix.IFF_LOWER_UP
		c := card{name: a.Name, index: a.Index, running: a.RawFlags&up == up, had: r.Cards[a.Index]}
		if c.speed = k.speed(a.Name); c.speed > 0 && s.On {
			c.emulated = k.isEmulated(a.Name)
		}
		c.ours, c.foreign = whoseQueue(queues, a.Index)
		all = append(all, c)
	}
	return all, nil
}

// whoseQueue reports whether a device has our queue, or else the kind of one that the operator has chosen.
func whoseQueue(all []netlink.Qdisc, device int) (ours bool, foreign string) {
	for _, q := range all {
		switch a := q.Attrs(); {
		case a.LinkIndex != device, a.Parent == netlink.HANDLE_CLSACT: // that is only a place for filters
		case isOurs(q):
			return true, ""
		case foreign == "" && !isDefaultQueue(q.Type(), a.Handle):
			foreign = q.Type()
		}
	}
	return false, foreign
}

// dump repeats a listing that a change has interrupted.
func dump[T any](list func() ([]T, error)) (all []T, err error) {
	for range 10 {
		if all, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}

// index returns the index of a device, or 0 if there is none.
func (k *kernel) index(name string) int {
	request, err := unix.NewIfreq(name)
	if err != nil || unix.IoctlIfreq(k.socket, unix.SIOCGIFINDEX, request) != nil {
		return 0
	}
	return int(request.Uint32())
}

// speed returns the speed that a device reports, or 0. /sys would show the devices of another network namespace.
func (k *kernel) speed(name string) Rate {
	settings := &struct { // struct ethtool_cmd
		command uint32
		_       [8]byte
		low     uint16
		_       [14]byte
		high    uint16
		_       [14]byte
	}{command: unix.ETHTOOL_GSET}
	request := struct { // struct ifreq
		name [unix.IFNAMSIZ]byte
		data unsafe.Pointer
		_    [16]byte
	}{data: unsafe.Pointer(settings)}
	copy(request.name[:unix.IFNAMSIZ-1], name)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(k.socket), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request)))
	runtime.KeepAlive(settings)
	if megabits := int32(settings.high)<<16 | int32(settings.low); errno == 0 && megabits > 0 {
		return Rate(megabits) * Mbit
	}
	return 0
}

// isEmulated reports whether a card's speed is an invention: an e1000 of QEMU or VMware claims 1Gbit, and sends much more. A virtio
// card has a speed only if somebody has set it.
func (k *kernel) isEmulated(name string) bool {
	if info, err := unix.IoctlGetEthtoolDrvinfo(k.socket, name); err == nil && unix.ByteSliceToString(info.Driver[:]) == "virtio_net" {
		return false
	}
	f, err := os.Open("/proc/cpuinfo")
	if err != nil {
		return false
	}
	defer f.Close()
	firstCPU, _ := io.ReadAll(io.LimitReader(f, 4096))
	return bytes.Contains(firstCPU, []byte(" hypervisor"))
}

// record is the file in which an agent notes the cards that it has changed. With it, the agent sees that the operator has removed its
// queue, and an agent without --bandwidth spares the queue of another agent.
type record struct {
	Boot string `json:"boot_id"` // queues end with this boot
	// Cards has the indexes of devices. A value is false until the device has got its queue.
	Cards map[int]bool `json:"cards"`
	// Incomplete has the indexes of the cards whose classes the agent has failed to write. The kernel does not show that.
	Incomplete []int `json:"incomplete,omitempty"`
}

func recordFile(workDir string) string { return filepath.Join(workDir, "meta", "cards.json") }

// loadRecord returns an empty record if the file is missing, damaged, or from an earlier boot.
func loadRecord(workDir string) (r record) {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	data, _ := os.ReadFile(recordFile(workDir))
	if boot := string(bytes.TrimSpace(id)); json.Unmarshal(data, &r) != nil || r.Boot != boot || r.Cards == nil {
		return record{Boot: boot, Cards: map[int]bool{}}
	}
	return r
}

func (r record) save(workDir string) error {
	data, err := json.Marshal(r)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(recordFile(workDir)), 0o700)
	}
	if err != nil {
		return err
	}
	return atomicfile.WriteUnsynced(recordFile(workDir), data, 0o600)
}
