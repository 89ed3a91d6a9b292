package images

import (
	"sync"

	"github.com/opencontainers/go-digest"
)

// The capacity of an imageCache. A common entry takes about a KiB.
const (
	maxCachedImages = 1024
	maxCachedBytes  = 8 << 20
)

// imageCache caches image metadata by digest. When it is full it simply drops all
// entries, because a miss costs only two calls to containerd. The zero value is ready to use.
type imageCache struct {
	mu     sync.Mutex
	images map[digest.Digest]Image // Image.Ref, the name, is not set, because several names can share a digest
	bytes  int                     // the defaultsBytes of all entries
}

func (c *imageCache) get(d digest.Digest) (Image, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	img, ok := c.images[d]
	return img, ok
}

func (c *imageCache) put(d digest.Digest, img Image) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.images == nil || len(c.images) >= maxCachedImages || c.bytes >= maxCachedBytes {
		c.images = make(map[digest.Digest]Image)
		c.bytes = 0
	}
	c.bytes += img.defaultsBytes()
	c.images[d] = img
}
