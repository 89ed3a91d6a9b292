package fetch

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"hash"
	"regexp"
	"strings"

	"mezzo/api/errs"
)

// checksum is the expected hash of a download, given at the end of its URI as "#sha256:<hex>" or
// "#sha512:<hex>". The zero value means that the URI has no checksum, and verify must not be called.
type checksum struct {
	algorithm string
	newHash   func() hash.Hash
	want      []byte
}

// checksumPattern matches URI fragments that look like a checksum. It deliberately matches unknown
// algorithms and wrong lengths, so that they are rejected instead of being ignored like other
// fragments.
var checksumPattern = regexp.MustCompile(`^[A-Za-z0-9-]+:[0-9A-Fa-f]*$`)

// cutChecksum returns the URI s without its checksum fragment, and the parsed checksum. If s has no
// such fragment, it returns s and the zero checksum.
func cutChecksum(s string) (string, checksum, error) {
	i := strings.LastIndexByte(s, '#')
	if i < 0 || !checksumPattern.MatchString(s[i+1:]) {
		return s, checksum{}, nil
	}
	algorithm, digits, _ := strings.Cut(s[i+1:], ":")
	sum := checksum{algorithm: strings.ToLower(algorithm)}
	switch sum.algorithm {
	case "sha256":
		sum.newHash = sha256.New
	case "sha512":
		sum.newHash = sha512.New
	default:
		return "", checksum{}, unsupported("unknown checksum algorithm %q: only sha256 and sha512 are supported", algorithm)
	}
	var err error
	if sum.want, err = hex.DecodeString(digits); err != nil || len(sum.want) != sum.newHash().Size() {
		return "", checksum{}, invalid("its %s has %d digits instead of %d", sum.algorithm, len(digits), 2*sum.newHash().Size())
	}
	return s[:i], sum, nil
}

// verify returns an error unless h, the hash of all content, is the expected one.
func (c checksum) verify(h hash.Hash) error {
	if got := h.Sum(nil); !bytes.Equal(got, c.want) {
		return fmt.Errorf("its %s is %x instead of %x: %w", c.algorithm, got, c.want, errs.Corrupt)
	}
	return nil
}
