package labels

import "time"

// StartPatience is a label of a task with a health check. Its value is a duration such as "10m". For that time after the
// task's start, the agent reports failed checks but does not kill the task for them, unless the check has passed before.
const StartPatience = "mezzo.start_patience"

// Forever is the value of StartPatience for a task that may take any time to start.
const Forever = 100 * 365 * 24 * time.Hour

// KeepUnhealthy is a label of a task with a health check. Its value is "true". The agent reports failed checks, but never
// kills the task for them.
const KeepUnhealthy = "mezzo.keep_unhealthy"
