package images

import (
	"sync"

	"github.com/opencontainers/go-digest"
)

// maxCachedImages is the capacity of an imageCache. Each entry takes a few hundred bytes.
const maxCachedImages = 1024

// imageCache caches image metadata by digest. When it is full it simply drops all
// entries, because a miss costs only two calls to containerd. The zero value is ready to use.
type imageCache struct {
	mu     sync.Mutex
	images map[digest.Digest]Image // Image.Ref, the name, is not set, because several names can share a digest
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
	if c.images == nil || len(c.images) >= maxCachedImages {
		c.images = make(map[digest.Digest]Image)
	}
	c.images[d] = img
}
