package tasknet

import (
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer/hostids"
	"mezzo/network"
	"mezzo/network/cni"
)

// Namespace is a pinned and connected network namespace. It never changes. It is stored as JSON, so its names
// must not change either.
type Namespace struct {
	Owner    ids.ContainerID
	Dir      string              // has the pins
	Users    hostids.Mapping     // of the user namespace that owns it; nil: the host's does
	Groups   hostids.Mapping     `json:",omitempty"` // of that user namespace's groups; nil: the same as Users
	Hostname string              // as in Spec
	Cluster  *network.Attachment // nil if it is in no mezzo network
	CNI      []cni.Attachment
}

// Names of the pins, both in Namespace.Dir and in /proc/PID/ns. Only a namespace that release 0.4.0 has created has the second.
const netPin, userPin = "net", "user"

// Path returns the path at which the network namespace is pinned.
func (n *Namespace) Path() string { return filepath.Join(n.Dir, netPin) }

// OpenUsers opens the user namespace that owns the network namespace. The caller must close it.
func (n *Namespace) OpenUsers() (*os.File, error) {
	net, err := os.Open(n.Path())
	if err != nil {
		return nil, err
	}
	defer net.Close()
	fd, err := unix.IoctlRetInt(int(net.Fd()), unix.NS_GET_USERNS) // the descriptor is closed on exec
	if err != nil {
		return nil, &fs.PathError{Op: "open the owner of", Path: n.Path(), Err: err}
	}
	return os.NewFile(uintptr(fd), "user namespace"), nil
}

// Addresses returns all its addresses, beginning with that in the cluster network.
func (n *Namespace) Addresses() (all []netip.Addr) {
	if n.Cluster != nil {
		all = append(all, n.Cluster.Address)
	}
	for _, a := range n.CNI {
		all = append(all, a.Addresses...)
	}
	return all
}

// Infos describes each of its networks for a ContainerStatus, with name and addresses. The mezzo networks come
// first. It returns nil if n is nil.
func (n *Namespace) Infos() (all []*v1.NetworkInfo) {
	if n == nil {
		return nil
	}
	if n.Cluster != nil {
		for _, name := range n.Cluster.Networks {
			all = append(all, info(name, n.Cluster.Address))
		}
	}
	for _, a := range n.CNI {
		all = append(all, info(a.Network, a.Addresses...))
	}
	return all
}

func info(name string, addresses ...netip.Addr) *v1.NetworkInfo {
	info := &v1.NetworkInfo{Name: &name}
	for _, a := range addresses {
		protocol := v1.NetworkInfo_IPv4
		if a.Is6() {
			protocol = v1.NetworkInfo_IPv6
		}
		info.IpAddresses = append(info.IpAddresses, &v1.NetworkInfo_IPAddress{Protocol: &protocol, IpAddress: proto.String(a.String())})
	}
	return info
}
