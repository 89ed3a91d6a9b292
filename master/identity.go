package master

import (
	"cmp"
	"encoding/binary"
	"net"
	"net/netip"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/cards"
)

// advertisedAddr returns the address at which others reach this master. It prefers the configured
// AdvertiseIP and AdvertisePort, then the listener's address. A wildcard IP is replaced by one of
// this machine's addresses.
func advertisedAddr(cfg Config, bound net.Addr) netip.AddrPort {
	addr := netip.MustParseAddrPort(bound.String())
	ip, port := addr.Addr().Unmap(), addr.Port()
	if given, err := netip.ParseAddr(cfg.AdvertiseIP); err == nil {
		ip = given
	}
	if cfg.AdvertisePort != 0 {
		port = uint16(cfg.AdvertisePort)
	}
	if ip.IsUnspecified() {
		ip = cmp.Or(cards.Read().Choose().IP, netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	}
	return netip.AddrPortFrom(ip, port)
}

// Advertised returns the address, "ip:port", at which others will reach this master. It uses only
// the configuration, so c.Port must not be 0, which leaves the choice of the port to the kernel.
func (c *Config) Advertised() string {
	ip := net.ParseIP(c.IP)
	if ip == nil {
		ip = net.IPv4zero
	}
	return advertisedAddr(*c, &net.TCPAddr{IP: ip, Port: c.Port}).String()
}

// newMasterInfo returns the MasterInfo that identifies this master to frameworks, agents and
// operators.
func newMasterInfo(id string, cfg Config, addr netip.AddrPort, version string) *v1.MasterInfo {
	info := &v1.MasterInfo{
		Id:       &id,
		Ip:       proto.Uint32(0),
		Port:     proto.Uint32(uint32(addr.Port())),
		Pid:      proto.String("master@" + addr.String()),
		Hostname: &cfg.Hostname,
		Version:  &version,
		Domain:   cfg.Domain,
		Address: &v1.Address{
			Hostname: &cfg.Hostname,
			Ip:       proto.String(addr.Addr().String()),
			Port:     proto.Int32(int32(addr.Port())),
		},
	}
	if addr.Addr().Is4() {
		// Mesos reads the bytes of the address, in network order, as a native-endian
		// integer. All machines that run mezzo are little-endian.
		b := addr.Addr().As4()
		info.Ip = proto.Uint32(binary.LittleEndian.Uint32(b[:]))
	}
	return info
}
