package images

import (
	"context"
	"fmt"
	"sync"
	"time"

	"mezzo/internal/pause"
)

// Progress is how much of an image has been fetched. TotalBytes is 0 until its manifest has been read. Once
// DoneBytes has reached it, the rest of the image is being written to the disk.
type Progress struct {
	DoneBytes, TotalBytes int64
	Queued                bool   // the fetch waits for others from the same registry
	Problem               string // why the fetch does not advance; "" if it does
}

func (p Progress) unpacking() bool { return p.TotalBytes > 0 && p.DoneBytes >= p.TotalBytes }

// String returns p as a message for a status update.
func (p Progress) String() string {
	text := "Pulling the image"
	if p.TotalBytes > 0 {
		text += fmt.Sprintf(": %d of %d MiB", p.DoneBytes>>20, p.TotalBytes>>20)
	}
	switch {
	case p.Queued:
		return "Waiting for your other pulls from the same registry (the agent's --max_pulls)"
	case p.Problem != "":
		return text + ": " + p.Problem
	case p.unpacking():
		return "Unpacking the image"
	}
	return text
}

// reportInterval is the time between progress reports.
const reportInterval = 250 * time.Millisecond

// repeat calls report in the background after each reportInterval, until stop returns.
func repeat(ctx context.Context, report func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for pause.For(ctx, reportInterval) == nil {
			report(ctx)
		}
	})
	return func() { cancel(); wg.Wait() }
}
