package datapath

import (
	"crypto/rand"
	"encoding/binary"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"mezzo/network/wiring"
)

// SendPrompts sends a TCP segment for each prompt. The table keeps these out of connection tracking. It may run
// concurrently with anything else.
func SendPrompts(prompts []wiring.Prompt) error {
	if len(prompts) == 0 {
		return nil
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, approved); err != nil {
		return os.NewSyscallError("setsockopt", err)
	}
	for _, p := range prompts {
		// A receiver that has no route any more must not keep the others from getting theirs.
		_ = unix.Sendto(fd, promptPacket(p), unix.MSG_DONTWAIT, &unix.SockaddrInet4{Addr: p.To.Addr().As4()})
	}
	return nil
}

// promptPacket returns an IP packet with an empty ACK. Its numbers are random, and so almost surely outside the
// receiver's window. The receiver then discards it, and sends an ACK with the right numbers (RFC 9293, 3.10.7.4).
func promptPacket(p wiring.Prompt) []byte {
	const headerSize, timeToLive = 20, 64
	addresses := slices.Concat(p.From.Addr().AsSlice(), p.To.Addr().AsSlice())
	numbers := make([]byte, 8) // of the sequence and of the acknowledgement
	_, _ = rand.Read(numbers)  // never fails
	tcp := slices.Concat(portBytes(p.From.Port()), portBytes(p.To.Port()), numbers)
	tcp = append(tcp, headerSize/4<<4, flagACK, 0xff, 0xff, 0, 0, 0, 0)
	sum := uint32(unix.IPPROTO_TCP + headerSize)
	for word := range slices.Chunk(slices.Concat(addresses, tcp), 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	sum = sum&0xffff + sum>>16
	binary.BigEndian.PutUint16(tcp[16:], ^uint16(sum+sum>>16))
	ip := []byte{0: 4<<4 | headerSize/4, 8: timeToLive, 9: unix.IPPROTO_TCP, 11: 0} // the kernel adds length and checksum
	return slices.Concat(ip, addresses, tcp)
}
