package sim

import (
	"slices"
	"time"
)

// Shrink returns a short story that has a violation of the same kind as the given one, which must have one.
func Shrink(story Story, options Options) Story {
	options.Trace = nil
	s := shrinker{story: story, options: options, kind: Play(story, options).Violation.Kind}
	for before := ""; before != s.story.String(); {
		before = s.story.String()
		s.removeSteps()
		s.replaceAwaits()
		s.mergeWaits()
		s.simplifySteps()
		if s.story.Machines > 3 {
			s.try(Story{s.story.Seed, 3, s.story.Steps})
		}
	}
	return s.story
}

// shrinker has the shortest story so far.
type shrinker struct {
	story   Story
	options Options
	kind    Kind
}

// try keeps a story if it still fails, and reports whether it did.
func (s *shrinker) try(story Story) bool {
	v := Play(story, s.options).Violation
	if v == nil || v.Kind != s.kind {
		return false
	}
	s.story = story
	return true
}

// replace tries the story with other steps in place of those from i up to j.
func (s *shrinker) replace(i, j int, steps ...Step) bool {
	story := s.story
	story.Steps = slices.Concat(story.Steps[:i], steps, story.Steps[j:])
	return s.try(story)
}

// removeSteps removes ever smaller runs of steps, the last ones first.
func (s *shrinker) removeSteps() {
	for size := len(s.story.Steps) / 2; size > 0; size /= 2 {
		for end := len(s.story.Steps); end > 0; end -= size {
			s.replace(max(0, end-size), end)
		}
	}
}

// replaceAwaits turns each await into a wait, which is easier to read.
func (s *shrinker) replaceAwaits() {
	for i, step := range s.story.Steps {
		if step[0] == "await" && !s.replace(i, i+1, Step{"wait", maxAwait.String()}) {
			s.replace(i, i+1, Step{"wait", "1s"})
		}
	}
}

func (s *shrinker) mergeWaits() {
	for i := len(s.story.Steps) - 2; i >= 0; i-- {
		if a, b := s.story.Steps[i], s.story.Steps[i+1]; a[0] == "wait" && b[0] == "wait" {
			first, _ := time.ParseDuration(a[1]) // Play has accepted them
			second, _ := time.ParseDuration(b[1])
			s.replace(i, i+2, Step{"wait", (first + second).String()})
		}
	}
}

// simplifySteps drops options, and shortens times. A step that has become invalid fails with another kind.
func (s *shrinker) simplifySteps() {
	for i := range s.story.Steps {
		for j := len(s.story.Steps[i]) - 1; j > 0; j-- {
			step := s.story.Steps[i]
			d, err := time.ParseDuration(step[j])
			if err != nil {
				s.replace(i, i+1, slices.Delete(slices.Clone(step), j, j+1))
				continue
			}
			for _, shorter := range []time.Duration{time.Second, 5 * time.Second, 20 * time.Second, 100 * time.Second} {
				if shorter < d && s.replace(i, i+1, slices.Replace(slices.Clone(step), j, j+1, shorter.String())) {
					break
				}
			}
		}
	}
}
