package cmdutil

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"mezzo/api/errs"
)

// AskYes asks a question at the terminal, and returns an error unless the user answers "yes".
func AskYes(ctx context.Context, d Deps, question string) error {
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

// Prompt reads a line from stdin. On a terminal it prints the prompt first, and turns off echo if
// secret is true.
func Prompt(d Deps, stdin *bufio.Reader, label string, secret bool) (string, error) {
	if d.Keyboard != nil {
		fmt.Fprint(d.Stderr, label)
		if secret {
			restore, err := d.Keyboard.Raw()
			if err != nil {
				return "", fmt.Errorf("hide the secret: %w", err)
			}
			defer func() { restore(); fmt.Fprintln(d.Stderr) }()
			return readHidden(stdin)
		}
	}
	line, err := stdin.ReadString('\n')
	line = strings.TrimRight(line, "\r\n")
	if line == "" {
		return "", fmt.Errorf("%s is missing: pass it as a line on standard input; if a variable supplies it, check that it is set: %w",
			strings.ToLower(strings.TrimSuffix(label, ": ")), errs.Invalid)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return line, err
}

// readHidden reads a line from a terminal in raw mode, so it has to handle backspace, Ctrl-C and
// Ctrl-D itself.
func readHidden(in io.ByteReader) (string, error) {
	var line []byte
	for {
		key, err := in.ReadByte()
		switch {
		case err != nil:
			return "", fmt.Errorf("read the secret: %w", err)
		case key == keyInterrupt || key == keyEOF:
			return "", &ExitError{Code: CodeInterrupted}
		case key == '\r' || key == '\n':
			return string(line), nil
		case key == keyBackspace || key == keyDelete:
			line = line[:max(0, len(line)-1)]
		default:
			line = append(line, key)
		}
	}
}

// Control characters that a terminal in raw mode delivers as input.
const (
	keyInterrupt = 3 // Ctrl-C
	keyEOF       = 4 // Ctrl-D
	keyBackspace = 8
	keyDelete    = 127
)
