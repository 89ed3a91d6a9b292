package cmdutil

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"mezzo/cli/internal/output"
)

// Watch implements the live view of `mezzo top`. It redraws the terminal with the output of show at
// each interval, key press and resize, until ctx is done or the user presses q.
func Watch(ctx context.Context, t Terminal, w io.Writer, interval time.Duration, show func(io.Writer) error) error {
	keys, stop := t.Watch()
	defer stop()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		var text bytes.Buffer
		if err := show(&text); err != nil {
			return err
		}
		width, height := t.Size()
		if _, err := io.WriteString(w, frame(text.String(), width, height)); err != nil {
			return err
		}
		select {
		case key := <-keys: // a resize arrives as the key 0
			if key == 'q' || key == 'Q' {
				return nil
			}
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// frame returns the control sequences that show text on a screen of the given size. The last line
// stays free for the cursor. The old text is overwritten, because clearing first flickers.
func frame(text string, width, height int) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	if maxLines := max(height-1, 1); len(lines) > maxLines {
		more := len(lines) - maxLines + 1 // the "and N more" line displaces one more line
		lines = append(lines[:maxLines-1:maxLines-1], fmt.Sprintf("and %d more; mezzo top --once shows all", more))
	}
	var b strings.Builder
	b.WriteString("\x1b[H") // move to the top left
	for _, l := range lines {
		b.WriteString(output.Clip(l, width) + "\x1b[K\n") // clear the rest of the line
	}
	b.WriteString("\x1b[J") // clear the lines below
	return b.String()
}
