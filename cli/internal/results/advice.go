package results

import (
	"fmt"

	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/output"
)

// AfterFailure returns the next steps for the failed elements of a job, which the commands name as ref.
func AfterFailure(job *services.OneOff, ref string) string {
	text := fmt.Sprintf("`mezzo logs --failed %s` shows why, and `mezzo queue retry %[1]s` runs them again", output.ShellWord(ref))
	return text + output.OrEmpty(job.Upload != nil && !job.OfColleague, "; add --upload if you have changed the files")
}
