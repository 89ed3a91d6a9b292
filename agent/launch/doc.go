// Package launch validates a task, an executor or a LAUNCH_CONTAINER call and translates it into a
// Plan, which contains the Spec that the containerizer starts. The main entry points are New,
// NewExecutor and NewNested. The package is pure: it looks nothing up and starts nothing.
//
// A setting that the agent can't honor is rejected rather than ignored, because ignoring it would
// mislead the scheduler. Errors name the offending field. They wrap errs.Invalid if the setting is
// malformed or not permitted, and errs.Unsupported if mezzo does not implement it.
//
//mezzo:pure package
package launch
