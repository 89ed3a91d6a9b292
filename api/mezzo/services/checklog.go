package services

// CheckLogPrefix begins each line that an agent adds to a task's log when one of the task's checks fails. The line contains the output
// of the check, which no status message does.
const CheckLogPrefix = "[mezzo] a check failed: "
