package spec

import (
	"slices"
	"strings"

	"mezzo/api/readable"
)

// Describe returns the image and the command of a task for people, each cut after 500 bytes. The command is quoted as for a shell.
// It has no variables, so it reveals no secret.
func (t *Task) Describe() (image, command string) {
	const maxBytes = 500
	words := slices.Concat(slices.DeleteFunc(slices.Clone(t.Entrypoint), func(w string) bool { return w == "" }), t.Command)
	for i, w := range words {
		words[i] = readable.QuoteWord(readable.Cut(w, maxBytes))
	}
	return readable.Cut(t.Image.Name, maxBytes), readable.Cut(strings.Join(words, " "), maxBytes)
}
