package compose

import (
	"bytes"
	"fmt"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"mezzo/api/errs"
)

// maxNesting limits the levels of maps and lists in a file. The keys of Compose need about ten. compose-go's time grows faster than the
// square of the depth, so it would work for minutes on a small file.
const maxNesting = 100

// checkNesting refuses a file that exceeds maxNesting. It leaves a file that can't be parsed to compose-go.
//
// Errors: errs.Invalid.
func checkNesting(f types.ConfigFile) error {
	for documents := yaml.NewDecoder(bytes.NewReader(f.Content)); ; {
		var document yaml.Node
		if documents.Decode(&document) != nil {
			return nil
		}
		if levelsBelow(&document, map[*yaml.Node]int{}) > maxNesting {
			return fmt.Errorf("%s: values are nested more than %d levels deep; put such data into a file of its own: %w",
				f.Filename, maxNesting, errs.Invalid)
		}
	}
}

// levelsBelow returns how many maps and lists lie within each other in n. anchors has the results for the earlier nodes with an anchor.
func levelsBelow(n *yaml.Node, anchors map[*yaml.Node]int) (levels int) {
	if n.Kind == yaml.AliasNode {
		return anchors[n.Alias]
	}
	for _, child := range n.Content {
		levels = max(levels, levelsBelow(child, anchors))
	}
	if n.Kind == yaml.MappingNode || n.Kind == yaml.SequenceNode {
		levels++
	}
	if n.Anchor != "" {
		anchors[n] = levels
	}
	return levels
}
