package proxy

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"net/http"
	"net/netip"
	"strconv"
)

// affinityCookie names the backend that has answered a visitor's last request.
const affinityCookie = "mezzo_replica"

// affinity ranks the backends for one visitor. It depends on nothing of this machine, so all proxies choose the same backend. The
// cookie keeps a visitor whose address changes, or whose site gets more replicas. The address serves the clients without cookies.
type affinity struct {
	cookie  uint64 // a backend.id; 0 if the request has none
	visitor uint64 // a hash of the visitor's address
}

func hashOf(data []byte) uint64 {
	sum := sha256.Sum256(data)
	return binary.BigEndian.Uint64(sum[:])
}

// affinityOf returns the affinity of a request.
func affinityOf(r *http.Request, visitor netip.Addr) *affinity {
	if visitor.Is6() { // a device changes its address within its network
		visitor = netip.PrefixFrom(visitor, 64).Masked().Addr()
	}
	a := &affinity{visitor: hashOf(visitor.AsSlice())}
	if c, err := r.Cookie(affinityCookie); err == nil {
		a.cookie, _ = strconv.ParseUint(c.Value, 16, 64) // a malformed cookie names no backend
	}
	return a
}

// prefers reports whether the visitor should get b rather than other. It is false if a is nil.
func (a *affinity) prefers(b, other *backend) bool { return a != nil && a.score(b) > a.score(other) }

// score is highest for the backend that the visitor should get. If that one leaves, only its own visitors move (rendezvous hashing).
func (a *affinity) score(b *backend) uint64 {
	if b.id == a.cookie {
		return math.MaxUint64
	}
	x := a.visitor ^ b.id
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9 // the finalizer of SplitMix64
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// remember adds the cookie to a response of b, unless the visitor has it already. a may be nil.
func (a *affinity) remember(b *backend, r *http.Response) {
	if a != nil && a.cookie != b.id {
		r.Header.Add("Set-Cookie", affinityCookie+"="+strconv.FormatUint(b.id, 16)+"; Path=/; Secure; HttpOnly; SameSite=Lax")
	}
}
