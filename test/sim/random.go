package sim

import (
	"encoding/binary"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"time"
)

// random is a source of random numbers. Each part of the world has its own, so that a story without some of its steps still
// gives the other parts the same delays and IDs.
type random struct{ *rand.Rand }

func newRandom(seed uint64, part string) random {
	h := fnv.New64a()
	h.Write([]byte(part))
	return random{rand.New(rand.NewPCG(seed, h.Sum64()))}
}

// between returns a duration from low to high. Each order of magnitude is equally likely.
func (r random) between(low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), r.Float64()))
}

func (r random) oneIn(n int) bool { return r.IntN(n) == 0 }

func (r random) id() (id [16]byte) {
	binary.BigEndian.PutUint64(id[:8], r.Uint64())
	binary.BigEndian.PutUint64(id[8:], r.Uint64())
	return id
}

func pick[T any](r random, options ...T) T { return options[r.IntN(len(options))] }
