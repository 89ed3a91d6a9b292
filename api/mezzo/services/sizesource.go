package services

// SizeSource tells how mezzo has chosen the CPUs or the memory that a job does not state, or that a preemptible job borrows.
type SizeSource string

// The values of SizeSource.
const (
	SizeDefault  SizeSource = "default"  // nothing suggests another size
	SizeGuessed  SizeSource = "guessed"  // other jobs of its name run, but too little is known about them
	SizeLearned  SizeSource = "learned"  // from the usage of other jobs of its name
	SizeRaised   SizeSource = "raised"   // after the job ran out of memory
	SizeReduced  SizeSource = "reduced"  // the learned size did not fit
	SizeMeasured SizeSource = "measured" // the running task was resized
)

// Text describes the source as a phrase that follows a size. It returns "" for an unknown source.
func (s SizeSource) Text() string {
	return map[SizeSource]string{
		SizeDefault:  "the default",
		SizeGuessed:  "a guess until jobs of its name are measured",
		SizeLearned:  "learned from jobs of its name",
		SizeRaised:   "raised after it ran out of memory",
		SizeReduced:  "less than was learned, so that it fits",
		SizeMeasured: "adjusted to the measured usage",
	}[s]
}
