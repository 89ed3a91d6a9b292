package spec

// Kind says what a service is. It follows from the spec alone, and never from earlier versions or from what a task does.
type Kind string

// The values of Kind.
const (
	// Server is meant to keep running. A rollback may stop it, and may start it again.
	Server Kind = "server"
	// Migration runs once for each version, and may change any data of its project.
	Migration Kind = "migration"
	// Command may be a migration or a worker: its spec leaves that open. Rollbacks treat it as a migration.
	Command Kind = "command"
	// CronJob runs on a schedule.
	CronJob Kind = "cron job"
)

// Kind returns what the service is. Call it after SetDefaults.
func (s *Service) Kind() Kind {
	switch condition, serves := s.Restart.Condition, s.Task.Serves(); {
	case s.Job != nil && s.Job.Schedule != "":
		return CronJob
	case s.Job != nil, condition == Never && !serves:
		return Migration
	case condition == Always, condition == OnFailure && serves:
		return Server
	}
	return Command
}

// MayMigrate reports whether a service of this kind is or may be a migration.
func (k Kind) MayMigrate() bool { return k == Migration || k == Command }

// IsPlain reports whether the service is a plain command: its own exit is final, but a task that the cluster ends is replaced.
func (s *Service) IsPlain() bool { return s.Job == nil && s.Restart.Condition == OnInterruption }

// RestartsAfterFailure reports whether a replica gets a new task after its program has failed. It is false for jobs, which have retries.
func (s *Service) RestartsAfterFailure() bool { return !s.OneShot() && !s.IsPlain() }

// Serves reports whether the spec gives the task a port, a host name or a health check.
func (t *Task) Serves() bool {
	return len(t.Ports)+len(t.ReadyPorts) > 0 || t.Health != nil && !t.Health.Disabled
}
