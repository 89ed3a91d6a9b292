package agent

import (
	"strings"
	"sync"
)

// tailBuffer is an io.Writer that keeps only the last maxCheckOutput bytes. It captures the output
// of a check's command for a status update, and is safe for concurrent use.
type tailBuffer struct {
	mu sync.Mutex
	b  []byte
}

func (t *tailBuffer) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, p...)
	if excess := len(t.b) - maxCheckOutput; excess > 0 {
		t.b = append(t.b[:0], t.b[excess:]...)
	}
	return len(p), nil
}

// String returns the buffered output. It replaces invalid UTF-8, such as a character that was split
// by truncation, with "?".
func (t *tailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.ToValidUTF8(strings.TrimSpace(string(t.b)), "?")
}
