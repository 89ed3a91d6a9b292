package datapath

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"

	"mezzo/api/wire/routes"
	"mezzo/network/wiring"
)

// clause is a part of a rule, such as `ip daddr 10.0.0.0/8` or `drop`: encoded nftables expressions.
type clause = []byte

// first is the first of the kernel's registers of four bytes. Clauses keep nothing in registers for later clauses.
const first = unix.NFT_REG32_00

func encode(expressions ...expr.Any) (c clause) {
	for _, e := range expressions {
		b, err := expr.Marshal(unix.NFPROTO_INET, e)
		if err != nil {
			panic(err) // the expressions are fixed, and tests encode them all
		}
		c = append(c, nested(unix.NFTA_LIST_ELEM, b)...)
	}
	return c
}

// field is a property of a packet.
type field struct {
	size uint32 // bytes
	// kind is the number of the type in the nft program, which needs it to print sets.
	kind uint32
	load func(register uint32) clause
	// typeOf describes the field to the nft program, for sets and maps with a plain number, which has no type.
	typeOf []byte
}

// Types of the nft program. Source: nftables, include/datatype.h.
const (
	typeInteger  = 4
	typeAddress  = 7
	typeProtocol = 12
	typePort     = 13
	typeClass    = 23
	typeDevice   = 41
)

// Kinds of expressions of the nft program. Source: nftables, include/expression.h.
const (
	exprPayload = 7
	exprMeta    = 9
	exprConcat  = 13
	exprNumgen  = 23
)

// describe returns an expression as the nft program keeps it in the user data of a set.
func describe(kind uint32, arguments ...[]byte) []byte {
	var list []byte
	for i, a := range arguments {
		list = userdata.Append(list, userdata.Type(i), a)
	}
	return userdata.Append(userdata.Append(nil, 0, native(kind)), 1, list)
}

func meta(key expr.MetaKey, size, kind uint32) field {
	load := func(r uint32) clause { return encode(&expr.Meta{Key: key, Register: r}) }
	return field{size, kind, load, describe(exprMeta, native(uint32(key)))}
}

func header(base expr.PayloadBase, offset, size, kind uint32, typeOf []byte) field {
	return field{size, kind, func(r uint32) clause {
		return encode(&expr.Payload{Base: base, Offset: offset, Len: size, DestRegister: r})
	}, typeOf}
}

func tracked(key expr.CtKey) field {
	return field{size: 4, load: func(r uint32) clause { return encode(&expr.Ct{Key: key, Register: r}) }}
}

// random is a number below limit.
func random(limit uint32) field {
	return field{4, typeInteger, func(r uint32) clause {
		return encode(&expr.Numgen{Type: unix.NFT_NG_RANDOM, Modulus: limit, Register: r})
	}, describe(exprNumgen, native(unix.NFT_NG_RANDOM), native(limit), native(0))}
}

// Positions in a TCP header, in bytes.
const tcpAckOffset, tcpChecksumOffset = 8, 16

// metaInDeviceKind is NFT_META_IIFKIND, which the library lacks.
const metaInDeviceKind = 26

var (
	family        = meta(expr.MetaKeyNFPROTO, 1, 0)
	inDevice      = meta(expr.MetaKeyIIFNAME, unix.IFNAMSIZ, typeDevice)
	outDevice     = meta(expr.MetaKeyOIFNAME, unix.IFNAMSIZ, typeDevice)
	inDeviceKind  = meta(metaInDeviceKind, unix.IFNAMSIZ, 0)
	protocol      = meta(expr.MetaKeyL4PROTO, 1, typeProtocol)
	priority      = meta(expr.MetaKeyPRIORITY, 4, typeClass)
	user          = meta(expr.MetaKeySKUID, 4, 0)
	source        = header(expr.PayloadBaseNetworkHeader, 12, 4, typeAddress, nil)
	destination   = header(expr.PayloadBaseNetworkHeader, 16, 4, typeAddress, describe(exprPayload, native(12), native(12))) // ip daddr
	port          = header(expr.PayloadBaseTransportHeader, 2, 2, typePort, describe(exprPayload, native(11), native(2)))    // th dport
	sourcePort    = header(expr.PayloadBaseTransportHeader, 0, 2, typePort, nil)
	tcpFlags      = header(expr.PayloadBaseTransportHeader, 13, 1, 0, nil)
	tcpAck        = header(expr.PayloadBaseTransportHeader, tcpAckOffset, 4, typeInteger, describe(exprPayload, native(8), native(4)))
	icmpType      = header(expr.PayloadBaseTransportHeader, 0, 1, 0, nil)
	flowDirection = tracked(expr.CtKeyDIRECTION)
	flowState     = tracked(expr.CtKeySTATE)
	flowStatus    = tracked(expr.CtKeySTATUS)

	called = flowAddress(unix.NFT_CT_DST_IP, original) // the destination before NAT
)

// The directions of a flow.
const original, reply = 0, 1

// flowAddress is an address of the packet's flow. The library can't give these keys a direction.
func flowAddress(which uint32, direction byte) field {
	return field{size: 4, load: func(r uint32) clause {
		return nested(unix.NFTA_LIST_ELEM, text(unix.NFTA_EXPR_NAME, "ct"), nested(unix.NFTA_EXPR_DATA,
			number(unix.NFTA_CT_KEY, which), number(unix.NFTA_CT_DREG, r), attribute(unix.NFTA_CT_DIRECTION, []byte{direction})))
	}}
}

func native(n uint32) []byte    { return binary.NativeEndian.AppendUint32(nil, n) }
func portBytes(p uint16) []byte { return binary.BigEndian.AppendUint16(nil, p) }

func compare(op expr.CmpOp, value []byte) clause {
	return encode(&expr.Cmp{Op: op, Register: first, Data: value})
}

// is matches if the field begins with value.
func (f field) is(value ...byte) clause {
	return append(f.load(first), compare(expr.CmpOpEq, value)...)
}
func (f field) isNot(value ...byte) clause {
	return append(f.load(first), compare(expr.CmpOpNeq, value)...)
}
func (f field) begins(name string) clause { return f.is([]byte(name)...) }
func (f field) named(name string) clause {
	return f.is(append([]byte(name), make([]byte, unix.IFNAMSIZ-len(name))...)...)
}

// and loads the bits of the field that mask has.
func (f field) and(mask []byte) clause {
	and := &expr.Bitwise{SourceRegister: first, DestRegister: first, Len: f.size, Mask: mask, Xor: make([]byte, f.size)}
	return append(f.load(first), encode(and)...)
}

func (f field) masked(mask []byte, op expr.CmpOp, value []byte) clause {
	return append(f.and(mask), compare(op, value)...)
}

func (f field) within(p netip.Prefix) clause {
	return f.masked(net.CIDRMask(p.Bits(), 32), expr.CmpOpEq, p.Addr().AsSlice())
}

func (f field) outside(p netip.Prefix) clause {
	return f.masked(net.CIDRMask(p.Bits(), 32), expr.CmpOpNeq, p.Addr().AsSlice())
}

// isUsed matches if an address belongs to the cluster network. isUnused is the opposite.
func (f field) isUsed() clause   { return f.block().in(wiring.UsedBlocks) }
func (f field) isUnused() clause { return f.block().notIn(wiring.UsedBlocks) }

// block is the first address of an address's block.
func (f field) block() key {
	return key{{size: f.size, load: func(uint32) clause { return f.and(net.CIDRMask(routes.BlockBits, 32)) }}}
}

func (f field) hasAny(bits uint32) clause { return f.masked(native(bits), expr.CmpOpNeq, native(0)) }

// key is a concatenation of fields.
type key []field

// load fills consecutive registers with the fields.
func (k key) load() (c clause) {
	register := uint32(first)
	for _, f := range k {
		c = append(c, f.load(register)...)
		register += (f.size + 3) / 4
	}
	return c
}

// shape returns the key's type and its size in bytes.
func (k key) shape() (kind, size uint32) {
	for _, f := range k {
		kind = kind<<6 | f.kind
		size += (f.size + 3) &^ 3
	}
	return kind, size
}

func (k key) typeOf() []byte {
	if len(k) == 1 {
		return k[0].typeOf
	}
	var fields [][]byte
	for _, f := range k {
		fields = append(fields, f.typeOf)
	}
	return describe(exprConcat, fields...)
}

func (k key) in(set wiring.Set) clause {
	return append(k.load(), encode(&expr.Lookup{SourceRegister: first, SetName: string(set)})...)
}

func (k key) notIn(set wiring.Set) clause {
	return append(k.load(), encode(&expr.Lookup{SourceRegister: first, SetName: string(set), Invert: true})...)
}

// mapped loads the key's value. The rule ends if there is none.
func (k key) mapped(set wiring.Set) clause {
	return append(k.load(), encode(&expr.Lookup{SourceRegister: first, SetName: string(set), IsDestRegSet: true, DestRegister: first})...)
}

func constant(register uint32, value []byte) clause {
	return encode(&expr.Immediate{Register: register, Data: value})
}

// setPriority sets the packet's priority to what value loads.
func setPriority(value clause) clause {
	return slices.Concat(value, encode(&expr.Meta{Key: expr.MetaKeyPRIORITY, SourceRegister: true, Register: first}))
}

// setTCPAck sets the segment's acknowledgement number to what value loads.
func setTCPAck(value clause) clause {
	return slices.Concat(value, encode(&expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: first, Base: expr.PayloadBaseTransportHeader, Offset: tcpAckOffset, Len: tcpAck.size,
		CsumType: expr.CsumTypeInet, CsumOffset: tcpChecksumOffset,
	}))
}

// translate changes an address to the loaded one, and the port to that in portRegister unless this is 0.
func translate(kind expr.NATType, portRegister uint32) clause {
	return encode(&expr.NAT{Type: kind, Family: unix.NFPROTO_IPV4, RegAddrMin: first, RegProtoMin: portRegister,
		FullyRandom: kind == expr.NATTypeSourceNAT}) // two flows that race for one port would lose a packet
}

func sendFrom(a netip.Addr) clause {
	return append(constant(first, a.AsSlice()), translate(expr.NATTypeSourceNAT, 0)...)
}

func verdict(kind expr.VerdictKind, chain string) clause {
	return encode(&expr.Verdict{Kind: kind, Chain: chain})
}
func goTo(chain string) clause { return verdict(expr.VerdictGoto, chain) }
func jump(chain string) clause { return verdict(expr.VerdictJump, chain) }

// verdictFrom applies the verdict that a map has for the loaded key. The rule ends if there is none.
func verdictFrom(name wiring.Set) clause {
	return encode(&expr.Lookup{SourceRegister: first, SetName: string(name), IsDestRegSet: true, DestRegister: unix.NFT_REG_VERDICT})
}
