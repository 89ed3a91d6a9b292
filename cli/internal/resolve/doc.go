// Package resolve finds the tasks, services, agents and frameworks that a user means, completes their names, and waits for tasks.
//
// A "ref" is what the user typed to name an object: an ID, an ID prefix or a name (see MatchRef).
// Names mean those of the current team; AcrossTeams finds them in other teams (see teams.go).
// A task also has a full ID (see tasks.go).
package resolve
