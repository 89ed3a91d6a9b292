package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/network/dns"
	"mezzo/network/dns/standby"
	"mezzo/network/dns/zone"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

// dnsPort is where the name server listens if it can. NAT leads port 53 of the gateway there, so the machine
// can have a name server of its own on all addresses, and a task can publish port 53.
const dnsPort = 25053

// names runs the name server and its standby, and knows its clients.
type names struct {
	// These never change.
	log           *slog.Logger
	problems      *problems
	period        time.Duration // the pause before a standby is started again
	files         standby.Files // what the standby and the agent's next process need
	standbyWanted chan struct{} // has a value once a task or an older standby exists

	// appendable is the number of clients that saveClient may still add to the file. The Network's lock guards it.
	appendable int

	// clientsMu guards what queries read.
	clientsMu sync.RWMutex
	clients   map[netip.Addr]*Attachment
	snapshot  *view.Snapshot             // the latest; nil before the first change
	recovered bool                       // clients is complete; until then, the view says which tasks the agent has
	previous  map[netip.Addr]zone.Client // those of the agent's previous process, with their projects; nil once recovered

	mu           sync.Mutex                 // guards the rest
	server       *dns.Server                // nil while stopped
	ports        map[wiring.Protocol]uint16 // those of server
	masters      standby.Masters            // as last set
	leaveStandby func() error               // lets the standby take over; valid while server is set
}

func (s *names) add(a *Attachment) {
	s.clientsMu.Lock()
	defer s.clientsMu.Unlock()
	if s.clients == nil {
		s.clients = map[netip.Addr]*Attachment{}
	}
	s.clients[a.Address] = a
}

func (s *names) remove(a *Attachment) {
	s.clientsMu.Lock()
	defer s.clientsMu.Unlock()
	delete(s.clients, a.Address)
}

func (s *names) endRecovery() {
	s.clientsMu.Lock()
	defer s.clientsMu.Unlock()
	s.recovered = true
	s.previous = nil
}

func (s *names) client(address netip.Addr) (c zone.Client, ok bool) {
	s.clientsMu.RLock()
	defer s.clientsMu.RUnlock()
	if a := s.clients[address]; a != nil {
		return a.client(), true
	}
	if s.recovered || !s.snapshot.Owns(address) {
		return c, false
	}
	m, ok := s.snapshot.Member(address)
	if saved := s.previous[address]; ok && saved.Tenant == m.Tenant {
		return saved, true
	}
	return zone.Client{Tenant: m.Tenant, Networks: m.Networks, Address: address, Confined: true}, ok // only its record can tell
}

func (s *names) hasClients() bool {
	s.clientsMu.RLock()
	defer s.clientsMu.RUnlock()
	return len(s.clients) > 0
}

func (s *names) apply(c view.Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clientsMu.Lock()
	s.snapshot = c.Snapshot
	s.clientsMu.Unlock()
	if s.server != nil {
		s.server.Apply(c)
	}
}

func (s *names) setMasters(leader netip.AddrPort, all []netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.masters = standby.Masters{Leader: leader, All: all}
	if s.server != nil {
		s.server.SetMasters(leader, all)
		s.saveMasters()
	}
}

func (s *names) saveMasters() {
	if err := s.files.SaveMasters(s.masters); err != nil {
		s.log.Warn("can't save the masters' addresses; leader.mesos will need a leader after a restart", "err", err)
	}
}

// saveClient is saveClients after one new client. It mostly adds only that one, so that its cost does not grow with their number.
func (s *names) saveClient(a *Attachment) {
	if s.appendable == 0 || s.files.AddClient(a.client()) != nil {
		s.saveClients()
		return
	}
	s.appendable--
	wake(s.standbyWanted)
}

// saveClients passes the clients on to the standby, and requests its start. The caller holds the Network's lock.
func (s *names) saveClients() {
	clients := map[netip.Addr]zone.Client{}
	s.clientsMu.RLock()
	for address, a := range s.clients {
		clients[address] = a.client()
	}
	s.clientsMu.RUnlock()
	s.appendable = len(clients)
	if len(clients) == 0 {
		return
	}
	if err := s.files.SaveClients(clients); err != nil {
		s.appendable = 0
		s.log.Warn("can't save the tasks for the standby name server; their names will need the agent", "err", err)
	}
	wake(s.standbyWanted)
}

// start starts the server unless it runs, and returns its ports. The machine need not have the address yet.
func (s *names) start(gateway netip.Addr) (map[wiring.Protocol]uint16, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server != nil {
		return s.ports, nil
	}
	sockets, err := s.sockets(gateway)
	if err != nil {
		return nil, fmt.Errorf("start the name server: %w", err)
	}
	udp, tcp, err := sockets.Open()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the name server: %w", err), sockets.Close())
	}
	s.ports = map[wiring.Protocol]uint16{
		wiring.UDP: uint16(udp.LocalAddr().(*net.UDPAddr).Port), wiring.TCP: uint16(tcp.Addr().(*net.TCPAddr).Port),
	}
	s.server = dns.New(udp, tcp, dns.Deps{Log: s.log, Client: s.client})
	s.server.Apply(view.Change{All: true, Config: s.snapshot.Config, Snapshot: s.snapshot})
	if len(s.masters.All) > 0 || s.masters.Leader.IsValid() {
		s.saveMasters()
	} else {
		s.masters = s.files.Masters()
	}
	s.server.SetMasters(s.masters.Leader, s.masters.All)
	s.server.Serve()

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.keepStandby(ctx, sockets) })
	s.leaveStandby = func() error {
		cancel()
		running.Wait()
		return errors.Join(s.ensureStandby(sockets), sockets.Close())
	}
	return s.ports, nil
}

// sockets returns the sockets of the previous agent's standby, in which queries may be waiting, or else new ones.
func (s *names) sockets(gateway netip.Addr) (sockets standby.Sockets, err error) {
	if inherited, ok := s.files.Inherit(gateway); ok {
		wake(s.standbyWanted) // that standby would go on serving old names
		return inherited, nil
	}
	if sockets.UDP, err = transparentSocket(gateway, unix.SOCK_DGRAM); err != nil {
		return sockets, err
	}
	if sockets.TCP, err = transparentSocket(gateway, unix.SOCK_STREAM); err != nil {
		return sockets, errors.Join(err, unix.Close(sockets.UDP))
	}
	return sockets, nil
}

// keepStandby keeps a standby running, from the time that the agent has a task.
func (s *names) keepStandby(ctx context.Context, sockets standby.Sockets) {
	defer s.problems.set("standby", nil)
	select {
	case <-ctx.Done():
		return
	case <-s.standbyWanted:
	}
	for {
		err := s.files.Run(ctx, sockets, s.log, func() { s.problems.set("standby", nil) })
		if err != nil {
			s.problems.set("standby", fmt.Errorf("the standby name server is not running, so tasks will get no names while the agent "+
				"is down; the agent keeps starting it: %w", err))
		}
		if !rest(ctx, s.period) {
			return
		}
	}
}

// ensureStandby starts a standby for the time after the agent, if tasks need one and keepStandby has left none.
func (s *names) ensureStandby(sockets standby.Sockets) error {
	if !s.hasClients() || s.files.HasStandby() {
		return nil
	}
	const patience = 10 * time.Second
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := s.files.Run(ctx, sockets, s.log, cancel); err != nil {
		return fmt.Errorf("start the standby name server: %w", err)
	}
	return nil
}

// stop leaves the queries to the standby, which exits if no task is left.
func (s *names) stop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	server := s.server
	s.server = nil
	if server == nil {
		return nil
	}
	return errors.Join(s.leaveStandby(), server.Close())
}

// transparentSocket binds dnsPort, or any port if a process has taken that. The nftables table passes queries
// only to a socket with IP_TRANSPARENT, which a task can't set.
func transparentSocket(ip netip.Addr, kind int) (fd int, err error) {
	fd, err = unix.Socket(unix.AF_INET, kind|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, os.NewSyscallError("socket", err)
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT, 1); err != nil {
		return 0, errors.Join(fmt.Errorf("the agent must run as root, with CAP_NET_ADMIN: %w", err), unix.Close(fd))
	}
	if kind == unix.SOCK_STREAM { // on a UDP socket, it would let other processes share the port
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	}
	err = unix.Bind(fd, &unix.SockaddrInet4{Addr: ip.As4(), Port: dnsPort})
	if errors.Is(err, unix.EADDRINUSE) {
		err = unix.Bind(fd, &unix.SockaddrInet4{Addr: ip.As4()})
	}
	if err == nil && kind == unix.SOCK_STREAM {
		err = unix.Listen(fd, unix.SOMAXCONN)
	}
	if err != nil {
		return 0, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}
