package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"
)

// askYes asks a question at the terminal, and returns an error unless the user answers "yes".
func askYes(ctx context.Context, d Deps, question string) error {
	fmt.Fprintf(d.Stderr, "%s (yes/no) ", question)
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(d.Stdin).ReadString('\n') // an error means no
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case line := <-answer:
		if !strings.EqualFold(line, "yes") {
			return errors.New("nothing has changed")
		}
		return nil
	}
}
