package link

// MaxMessageBytes is the largest message that either side accepts. Package bounds keeps each
// task and update below it, and Opening splits a Hello that lists too many of them.
const MaxMessageBytes = 64 << 20

const (
	// maxUnsplitBytes is the largest Hello that is sent as one message, which masters of
	// every version understand.
	maxUnsplitBytes = 60 << 20
	// partBytes is the size limit of a HelloPart. Only a part with a single element may exceed it.
	partBytes = 8 << 20
	// MaxHelloBytes limits the total size of all parts of a Hello. It is enough for 250,000 tasks of
	// one kilobyte each.
	MaxHelloBytes = 256 << 20
)
